name: bucket
about: The bucket is down, changes its password, throttles and is slow; tasks with files wait, the others go on, and the status names each cause.
guards: [P1, P2]
cluster: {workers: 2}
workload:
  for: 166s
  rate: 10
  tasks: {cheap: 70, effect: 25, long: 5}
  prober: {every: 200ms, timeout: 1s}
  files: {tasks: 4, input_mib: 2, output_mib: 2}
schedule:
  # The first two overlap, and together outlast the retries of a call to the servers.
  - {at: 0s, fault: bucket-refuse, for: 50s}
  - {at: 48s, fault: bucket-password, for: 52s}
  - {at: 102s, fault: bucket-throttle, for: 34s, with: {rate: 1}}
  - {at: 137s, fault: bucket-slow, for: 28s}
steady: {max_error: 0.2, max_pause: 3s, after: 25s}
bounds: {named: 25s, lost: 0, min_bites: 4}

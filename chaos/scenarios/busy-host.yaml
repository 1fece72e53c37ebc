name: busy-host
about: The shipped defaults beside eight busy loops for each core; no task may run again.
guards: [P2, P3]
cluster:
  env: {HOLDFAST_CPU_MILLIS: "0", HOLDFAST_SANDBOX_WARM_MAX: "0"}
workload:
  for: 65s
  rate: 6
  tasks: {cheap: 50, effect: 25, long: 25}
  prober: {every: 250ms, timeout: 2s}
schedule:
  - {at: 1s, fault: busy-host, for: 62s, with: {loops: 8}}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {lost: 0}

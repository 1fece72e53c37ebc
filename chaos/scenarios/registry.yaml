name: registry
about: A registry is slow, changes its password, throttles and is down; tasks with its images wait, the others go on, and the status names it.
guards: [P2]
workload:
  for: 116s
  rate: 10
  tasks: {cheap: 70, effect: 25, long: 5}
  prober: {every: 200ms, timeout: 1s}
schedule:
  - {at: 0s, fault: registry-slow, for: 17s}
  - {at: 26s, fault: registry-password, for: 17s}
  - {at: 60s, fault: registry-throttle, for: 17s}
  - {at: 98s, fault: registry-refuse, for: 17s}
steady: {max_error: 0.2, max_pause: 3s, after: 5s}
bounds: {named: 16s, lost: 0, min_bites: 4}

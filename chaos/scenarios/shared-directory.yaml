name: shared-directory
about: Jobs append to a shared directory through a lost quorum and a partition; none repeats without a reported loss, or overlaps its replacement.
guards: [P2, P3]
tiers: [live]
workload:
  for: 45s
  appenders: 12
  clients: 2
  rate: 5
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
schedule:
  - {at: 4s, fault: isolate, on: node(1), for: 12s}
  - {at: 4s, fault: isolate, on: node(2), for: 12s}
  - {at: 26s, fault: isolate, on: holder(task), for: 16s}
steady: {after: 5s, max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 25s, min_bites: 3}

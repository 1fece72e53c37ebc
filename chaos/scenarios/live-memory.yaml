name: live-memory
about: Counters in the memory of gVisor workspaces run through pauses, forks, drains and restarts.
guards: [P3, P17]
tiers: [live]
cluster: {config: "lease: 9s"}
workload:
  for: 1m
  counters: 4
  clients: 2
  rate: 4
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
schedule:
  - {at: 5s, fault: rolling-restart}
  - {at: 35s, fault: rolling-restart}
steady: {after: 5s, max_error: 0.2, max_pause: 5s}
bounds: {min_bites: 1}
stop: {after: 10m}

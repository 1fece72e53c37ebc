name: devices
about: Leaders and workers are killed and frozen among tasks with GPUs, and no unit is ever in two sandboxes.
guards: [P3]
tiers: [live]
workload:
  for: 50s
  devices: 200
  clients: 2
  rate: 10
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
schedule:
  - {at: 3s, fault: kill, on: leader, for: 1s}
  - {at: 10s, fault: kill, on: follower, for: 1s}
  - {at: 16s, fault: pause, on: follower, for: 6s}
  - {at: 26s, fault: kill, on: leader, for: 5s}
  - {at: 36s, fault: kill, on: follower, for: 5s}
  - {at: 45s, fault: kill, on: leader, for: 1s}
steady: {after: 5s, max_error: 0.2, max_pause: 3s}
bounds: {min_bites: 5}

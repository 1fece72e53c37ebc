name: disk-stall-all
about: The disks of all servers stall together; nobody exits, no attempt is lost, and the status names the disk.
guards: [P1, P12]
tiers: [live]
workload:
  for: 24s
  rate: 10
  tasks: {cheap: 40, effect: 20, long: 40}
  prober: {every: 200ms, timeout: 1s}
schedule:
  - {at: 2s, fault: disk-hang, on: all, for: 4s}
  - {at: 11s, fault: disk-hang, on: all, for: 11s}
steady: {max_error: 0.2, max_pause: 3s, after: 5s}
bounds: {named: 10s, lost: 0, min_bites: 2}

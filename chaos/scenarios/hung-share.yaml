name: hung-share
about: A file system that some tasks mount hangs; they wait without their CPUs, the others go on, and the status names it.
guards: [P2]
workload:
  for: 17s
  rate: 10
  tasks: {cheap: 60, effect: 30, long: 10}
  prober: {every: 200ms, timeout: 1s}
schedule:
  - {at: 1s, fault: share-hang, for: 15s}
steady: {max_error: 0.2, max_pause: 3s, after: 5s}
bounds: {named: 10s, lost: 0}

name: disk-full
about: A node's disk has no free block; the leader steps down and another takes over.
guards: [P1, P12]
workload: {for: 40s, rate: 60}
random:
  every: 10s
  pick:
    - {fault: disk-full, on: leader, for: 4s}
    - {fault: disk-full, on: follower, for: 4s}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 6s, min_bites: 2}

name: isolated-leader
about: The leader loses its peers, and still has its clients; what it answers must be right.
guards: [P1, P3, P4, P5]
workload: {for: 40s, rate: 60}
random:
  every: 9s
  pick:
    - {fault: isolate, on: leader, for: 4s}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 4s, named: 3500ms, min_bites: 3}

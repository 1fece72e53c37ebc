name: clients-only
about: Clients lose nodes that see each other, and responses get lost on their way back.
guards: [P1, P2, P4]
workload: {for: 50s, rate: 60}
random:
  every: 8s
  pick:
    - {fault: cut-clients, on: leader, for: 4s}
    - {fault: cut-clients, on: follower, for: 4s}
    - {fault: client-deaf, on: clients, for: 5s}
    - {fault: client-twice, on: clients, for: 5s}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 6s, min_bites: 4}

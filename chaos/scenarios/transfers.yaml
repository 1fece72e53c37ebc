name: transfers
about: Leadership is transferred repeatedly under load.
guards: [P1, P2, P5]
workload: {for: 30s, rate: 80}
random:
  every: 1500ms
  pick:
    - {fault: transfer}
    - {fault: transfer, with: {times: 3}}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 4s, min_bites: 10}

name: power-one
about: The shipped scenario of this name, with one fault and bounds for a busy machine.
guards: [P1, P2, P3]
workload: {for: 14s, rate: 40, prober: {timeout: 2s}}
schedule:
  # Longer than the bound, so that the heal cannot be what meets it.
  - {at: 3s, fault: power, on: leader, for: 10s}
steady: {after: 6s, min_rate: 2, max_error: 0.3, max_pause: 5s}
bounds: {no_writes: 9s}

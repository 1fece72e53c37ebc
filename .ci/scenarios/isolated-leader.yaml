name: isolated-leader
about: The shipped scenario of this name, with one fault and bounds for a busy machine.
guards: [P1, P3, P4, P5]
workload: {for: 13s, rate: 40, prober: {timeout: 2s}}
schedule:
  # Longer than the bounds, so that the heal cannot be what meets them.
  - {at: 1s, fault: isolate, on: leader, for: 11s}
steady: {after: 6s, min_rate: 2, max_error: 0.3, max_pause: 5s}
bounds: {no_writes: 9s, named: 9s}

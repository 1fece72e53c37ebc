name: followers-apart
about: The followers reach the leader but not each other; the status must say so.
guards: [P5]
workload: {for: 40s, rate: 20}
schedule:
  - {at: 1s, fault: cut-followers, for: 38s}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {named: 35s}

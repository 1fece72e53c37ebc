name: long-partition
about: Cut off for longer than gossip remembers; the node must come back by itself.
guards: [P1, P3]
workload: {for: 60s, rate: 40}
schedule:
  - {at: 2s, fault: isolate, on: follower, for: 45s}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 5s, named: 30s}
stop: {after: 6m}

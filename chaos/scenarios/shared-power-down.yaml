name: shared-power-down
about: Jobs finish while the servers are down, and then their workers stop too; none runs again after the start.
guards: [P2, P3]
cluster: {workers: 2, env: {HOLDFAST_DRAIN: 5s}}
workload:
  for: 3s
  drill: power-down
  clients: 2
  rate: 10
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
steady: {after: 2s, max_error: 0.2, max_pause: 3s}

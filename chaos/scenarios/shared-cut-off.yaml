name: shared-cut-off
about: Jobs are cancelled in every way on workers that are cut off, removed or declared dead; no successor starts beside them.
guards: [P2, P3]
cluster: {workers: 5, env: {HOLDFAST_DRAIN: 5s}}
workload:
  for: 3s
  drill: cut-off
  clients: 2
  rate: 10
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
steady: {after: 2s, max_error: 0.2, max_pause: 3s}

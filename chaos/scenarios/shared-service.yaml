name: shared-service
about: The leader, a service's node and its users' node are killed; a job that succeeds has reached one instance, once for each user.
guards: [P2, P3]
cluster: {workers: 2}
workload:
  for: 3s
  drill: service
  clients: 2
  rate: 10
  tasks: {cheap: 1}
  prober: {every: 250ms, timeout: 1s}
steady: {after: 2s, max_error: 0.2, max_pause: 3s}

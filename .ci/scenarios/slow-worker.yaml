name: slow-worker
about: A short form of files-slow-worker, with bounds for a busy machine.
guards: [P1, P2, P10]
cluster: {workers: 1, worker_link: {mbit: 30, delay: 10ms}}
workload:
  for: 5s
  rate: 10
  prober: {every: 200ms, timeout: 2s}
  files: {tasks: 3, input_mib: 4, output_mib: 12, together: true, workspaces: 1, save_mib: 12}
steady: {after: 6s, min_rate: 1, max_error: 0.3, max_pause: 5s}
bounds: {finish: 60s, sent_ratio: 1.3, lost: 0}

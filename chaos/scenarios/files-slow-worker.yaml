name: files-slow-worker
about: Inputs, outputs and saves share one worker's slow link.
guards: [P1, P2, P10]
cluster: {workers: 1, worker_link: {mbit: 20, delay: 10ms}}
workload:
  for: 10s
  rate: 10
  prober: {every: 200ms, timeout: 1s}
  files: {tasks: 4, input_mib: 12, output_mib: 12, workspaces: 2, save_mib: 20}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {finish: 100s, sent_ratio: 1.3, lost: 0, elections: 0}

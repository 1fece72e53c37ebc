name: files-crowd
about: A crowd of tasks on one worker ends at the same moment, and stores its outputs.
guards: [P1, P2, P10]
cluster: {workers: 1, worker_link: {mbit: 100}}
workload:
  for: 10s
  rate: 10
  prober: {every: 200ms, timeout: 1s}
  files: {tasks: 32, output_mib: 12, together: true}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {finish: 2m, sent_ratio: 1.3, lost: 0, elections: 0}

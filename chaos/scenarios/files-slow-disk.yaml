name: files-slow-disk
about: Every server syncs slowly while it stores outputs and saves.
guards: [P1, P2, P10]
cluster: {workers: 2}
workload:
  for: 45s
  rate: 10
  prober: {every: 200ms, timeout: 1s}
  files: {tasks: 8, input_mib: 4, output_mib: 12, workspaces: 2, save_mib: 20}
schedule:
  - {at: 0s, fault: disk-slow, on: all, for: 45s, with: {by: 100ms}}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {finish: 45s, sent_ratio: 1.3, lost: 0, elections: 0}

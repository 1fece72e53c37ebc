name: files-slow-server
about: One server has slow links, and must not hold up inputs, outputs and saves.
guards: [P1, P2, P10]
cluster: {workers: 2}
workload:
  for: 45s
  rate: 10
  prober: {every: 200ms, timeout: 1s}
  files: {tasks: 8, input_mib: 12, output_mib: 12, workspaces: 2, save_mib: 20}
schedule:
  - {at: 0s, fault: throttle, on: leader, for: 45s, with: {kbit: 10000}}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {finish: 45s, sent_ratio: 1.3, lost: 0, elections: 0}

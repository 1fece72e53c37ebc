name: quorum
about: Servers are added, promoted and removed while a voter is dead, cut off or has a stalled disk; the status must not overstate what may fail.
guards: [P1, P5, P12]
tiers: [live]
cluster: {env: {HOLDFAST_REPLACE_AFTER: 10m}}
workload:
  for: 4m
  clients: 2
  rate: 4
  prober: {every: 500ms, timeout: 1s}
schedule:
  - {at: 2s, fault: change-voters, with: {change: replace, during: disk-hang}}
  - {at: 42s, fault: change-voters, with: {change: grow, during: kill}}
  - {at: 82s, fault: change-voters, with: {change: replace, during: isolate}}
  - {at: 122s, fault: change-voters, with: {change: grow, during: disk-hang}}
  - {at: 162s, fault: change-voters, with: {change: replace, during: kill}}
  - {at: 202s, fault: change-voters, with: {change: grow, during: isolate}}
steady: {after: 20s, max_error: 0.2, max_pause: 3s}
bounds: {min_bites: 6}
stop: {after: 12m}

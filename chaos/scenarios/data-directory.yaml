name: data-directory
about: Each part of a data directory is read-only, full or missing in turn; the status names what a node cannot repair.
guards: [P1, P2]
workload:
  for: 212s
  rate: 10
  tasks: {cheap: 50, effect: 40, long: 5, flaky: 5}
  prober: {every: 200ms, timeout: 500ms}
schedule:
  - {at: 1s, fault: part-read-only, on: node(1), for: 21s, with: {part: outputs}}
  - {at: 1s, fault: part-full, on: node(2), for: 21s, with: {part: audit}}
  - {at: 1s, fault: part-missing, on: node(3), for: 21s, with: {part: images}}
  - {at: 28s, fault: part-read-only, on: node(1), for: 21s, with: {part: audit}}
  - {at: 28s, fault: part-full, on: node(2), for: 21s, with: {part: images}}
  - {at: 28s, fault: part-missing, on: node(3), for: 21s, with: {part: events}}
  - {at: 55s, fault: part-read-only, on: node(1), for: 21s, with: {part: images}}
  - {at: 55s, fault: part-full, on: node(2), for: 21s, with: {part: events}}
  - {at: 55s, fault: part-missing, on: node(3), for: 21s, with: {part: workspaces}}
  - {at: 82s, fault: part-read-only, on: node(1), for: 21s, with: {part: events}}
  - {at: 82s, fault: part-full, on: node(2), for: 21s, with: {part: workspaces}}
  - {at: 82s, fault: part-missing, on: node(3), for: 21s, with: {part: blobs}}
  - {at: 109s, fault: part-read-only, on: node(1), for: 21s, with: {part: workspaces}}
  - {at: 109s, fault: part-full, on: node(2), for: 21s, with: {part: blobs}}
  - {at: 109s, fault: part-missing, on: node(3), for: 21s, with: {part: snapshots}}
  - {at: 136s, fault: part-read-only, on: node(1), for: 21s, with: {part: blobs}}
  - {at: 136s, fault: part-full, on: node(2), for: 21s, with: {part: snapshots}}
  - {at: 136s, fault: part-missing, on: node(3), for: 21s, with: {part: outputs}}
  - {at: 163s, fault: part-read-only, on: node(1), for: 21s, with: {part: snapshots}}
  - {at: 163s, fault: part-full, on: node(2), for: 21s, with: {part: outputs}}
  - {at: 163s, fault: part-missing, on: node(3), for: 21s, with: {part: audit}}
  - {at: 190s, fault: part-read-only, on: node(1), for: 21s, with: {part: .}}
  - {at: 190s, fault: part-missing, on: node(3), for: 21s, with: {part: node.key}}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {named: 20s, min_bites: 23}

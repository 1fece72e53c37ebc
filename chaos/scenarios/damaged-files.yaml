name: damaged-files
about: A flipped bit, a truncated file, a lost log and a lost data directory; no such node votes under its old identity.
guards: [P1, P6]
workload: {for: 90s, rate: 40}
random:
  every: 14s
  pick:
    - {fault: flip-byte, on: any}
    - {fault: truncate, on: any}
    - {fault: lose-log, on: any}
    - {fault: lose-folder, on: any}
steady: {max_error: 0.2, max_pause: 3s}
bounds: {no_writes: 8s, min_bites: 4}
stop: {after: 10m}

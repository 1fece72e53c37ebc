# Alerting rules for holdfast. Scrape each cluster's servers under a job of its own,
# whose name starts with "holdfast". See operate/alerts.md.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastServerUnreachable
        expr: up{job=~"holdfast.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"

      - alert: HoldfastClusterUnreachable
        expr: max by (job) (up{job=~"holdfast.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No server can be scraped, so no other rule can fire

      # Every problem of "holdfast cluster status", with its own severity.
      - alert: HoldfastProblem
        expr: max by (job, code, severity) (holdfast_cluster_problem) == 1
        for: 2m
        annotations:
          summary: "{{ $labels.code }}: run 'holdfast cluster status' for the next step"

      # This also fires if there has never been a backup of a scheduled kind.
      - alert: HoldfastBackupTooOld
        expr: >-
          time() - max by (job, kind) (holdfast_backup_last_success_timestamp_seconds)
          > on (job) group_left 2 * max by (job) (holdfast_backup_interval_seconds > 0)
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "No good backup of the {{ $labels.kind }} for two intervals"

      - alert: HoldfastQueueNearlyFull
        expr: >-
          max by (job) (holdfast_cluster_tasks{state="queued"})
          > 0.8 * max by (job) (holdfast_cluster_queue_limit)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The queue is over 80% full; at its limit, submissions are refused

      - alert: HoldfastNoFailureTolerance
        expr: >-
          max by (job) (holdfast_cluster_failure_tolerance) == 0
          and max by (job) (holdfast_cluster_voters) > 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: One more failed voter stops writes or makes files unavailable

      - alert: HoldfastDiskFillingUp
        expr: >-
          max by (job, node) (holdfast_node_disk_free_bytes / holdfast_node_disk_size_bytes) < 0.25
          and max by (job, node) (predict_linear(holdfast_node_disk_free_bytes[1h], 6 * 3600)) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At this rate, the disk of {{ $labels.node }} is full within six hours"

      - alert: HoldfastWorkspaceUnsaved
        expr: max by (job, phase) (holdfast_workspace_unsaved_age_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A workspace in the phase {{ $labels.phase }} has had unsaved changes for over ten minutes"

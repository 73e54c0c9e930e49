# Alerts for Prometheus, as deploy/manual/guides/watching.md explains. Name this file in rule_files, and scrape all nodes in the job
# logmesh. For several meshes, use one job for each, and change the job in LogmeshNotReady.
groups:
  - name: logmesh
    rules:
      # A mesh cannot report that all its nodes are down, or that Prometheus does not reach one.
      - alert: LogmeshNotReady
        expr: up{job="logmesh"} == 0 or logmesh_ready == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer, or is not ready"

      # The longest absence of one node, unlike the number of absent nodes, does not add up in a rolling restart.
      - alert: LogmeshNodeAway
        expr: max by (job) (logmesh_member_away_seconds) > 300
        labels:
          severity: critical
        annotations:
          summary: "A node has been away for {{ $value | humanizeDuration }}; `logmesh status` names it"

      - alert: LogmeshCopiesMissing
        expr: |
          max by (job) (max_over_time(logmesh_members_holding[10m])) < max by (job) (logmesh_copies > 1)
            or max by (job) (logmesh_segments_stuck) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Records have fewer copies than they should have; run `logmesh status`"

      - alert: LogmeshDiskRefusesRecords
        expr: logmesh_disk_writable == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full or fails, so the node refuses pushes"

      # The node derives the time from the trend of its disk, its retention and its budgets.
      - alert: LogmeshDiskFilling
        expr: logmesh_disk_full_in_seconds > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}"

      - alert: LogmeshCollectionFailing
        expr: max by (job, instance) (logmesh_collect_failing or logmesh_collect_blocked) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot collect some logs of its host; run `logmesh status` there"

      - alert: LogmeshArchiveFailing
        expr: max by (job, instance) (logmesh_archive_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive fails or is behind on {{ $labels.instance }}; run `logmesh status` there"

      - alert: LogmeshJobFailed
        expr: min by (job, instance) (logmesh_job_up) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A background job of {{ $labels.instance }} is down; the node's log has the details"

      - alert: LogmeshRuleFailing
        expr: max by (job) (logmesh_ruler_rules_failing) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An alerting or recording rule fails; `logmesh alerts` shows why"

      - alert: LogmeshForwarderSilent
        expr: min by (job) (logmesh_forwarders{state="silent"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} forwarders are silent; `logmesh hosts` names them"

      - alert: LogmeshForwarderLate
        expr: min by (job) (logmesh_forwarders{state="late"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} forwarders have a backlog; `logmesh hosts` names them"

      - alert: LogmeshForwarderTroubled
        expr: min by (job) (logmesh_forwarders_troubled) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} forwarders have a problem; `logmesh hosts` shows it"

      - alert: LogmeshTokenExpiring
        expr: min by (job) (logmesh_token_expiry_seconds > 0) - time() < 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A token expires within 7 days, or has just expired; `logmesh token list` shows it"

      - alert: LogmeshCertificateExpiring
        expr: (logmesh_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days, or has expired"

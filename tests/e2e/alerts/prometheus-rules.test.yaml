# Cases for `promtool test rules`. The series ALERTS says which alerts fire, so each case also shows that no other does.
rule_files:
  - ../../../deploy/examples/prometheus-rules.yaml
evaluation_interval: 1m
tests:
  - name: a rolling restart of half an hour raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="logmesh", instance="a"}', values: 1 0 0 0 1x26}
      - {series: 'logmesh_member_away_seconds{job="logmesh", instance="b"}', values: 60+60x3 60+60x3 60+60x3 60+60x3 60+60x3 0x10}
      - {series: 'logmesh_members_holding{job="logmesh", instance="b"}', values: 3 2x7 3 2x7 3 2x7 3x3}
      - {series: 'logmesh_copies{job="logmesh", instance="b"}', values: 3x30}
      - {series: 'logmesh_token_expiry_seconds{job="logmesh", instance="b"}', values: 0x30}
      - {series: 'logmesh_certificate_expiry_seconds{job="logmesh", instance="b"}', values: 0x30}
      - {series: 'logmesh_disk_full_in_seconds{job="logmesh", instance="b"}', values: 0x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: a lost node is reported once until it returns
    interval: 1m
    input_series:
      - {series: 'up{job="logmesh", instance="c"}', values: 1 0x19 1x9}
      - {series: 'logmesh_member_away_seconds{job="logmesh", instance="a"}', values: 0+60x20 0x9}
      - {series: 'logmesh_member_away_seconds{job="logmesh", instance="b"}', values: 0+60x20 0x9}
      - {series: 'logmesh_members_holding{job="logmesh", instance="a"}', values: 3 2x19 3x9}
      - {series: 'logmesh_copies{job="logmesh", instance="a"}', values: 3x30}
    promql_expr_test:
      - expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LogmeshNotReady"}', value: 1}
          - {labels: '{alertname="LogmeshNodeAway"}', value: 1}
          - {labels: '{alertname="LogmeshCopiesMissing"}', value: 1}
      - {expr: *firing, eval_time: 22m, exp_samples: []}

  - name: the problems of one node are reported until they end
    interval: 1m
    input_series:
      - {series: 'logmesh_segments_stuck{job="logmesh", instance="a"}', values: 4x10 0x5}
      - {series: 'logmesh_disk_writable{job="logmesh", instance="a"}', values: 0x10 1x5}
      - {series: 'logmesh_disk_full_in_seconds{job="logmesh", instance="b"}', values: 7200x10 0x5}
      - {series: 'logmesh_collect_failing{job="logmesh", instance="a", source="files"}', values: 1x10 0x5}
      - {series: 'logmesh_collect_failing{job="logmesh", instance="b", source="files"}', values: 0x15}
      - {series: 'logmesh_collect_blocked{job="logmesh", instance="b"}', values: 1x10 0x5}
      - {series: 'logmesh_archive_problems{job="logmesh", instance="a"}', values: 1x10 0x5}
      - {series: 'logmesh_job_up{job="logmesh", instance="a", name="tidy"}', values: 0x10 1x5}
      - {series: 'logmesh_ruler_rules_failing{job="logmesh", instance="a"}', values: 2x10 0x5}
      - {series: 'logmesh_token_expiry_seconds{job="logmesh", instance="a"}', values: 600000x10 700000x5}
      - {series: 'logmesh_token_expiry_seconds{job="logmesh", instance="b"}', values: 600000x10 700000x5}
      - {series: 'logmesh_certificate_expiry_seconds{job="logmesh", instance="a"}', values: 1200000x10 1300000x5}
      - {series: 'logmesh_forwarders{job="logmesh", instance="a", state="silent"}', values: 1x10 0x5}
      - {series: 'logmesh_forwarders{job="logmesh", instance="a", state="late"}', values: 1x10 0x5}
      - {series: 'logmesh_forwarders_troubled{job="logmesh", instance="a"}', values: 1x10 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="LogmeshCopiesMissing"}', value: 1}
          - {labels: '{alertname="LogmeshDiskRefusesRecords"}', value: 1}
          - {labels: '{alertname="LogmeshDiskFilling"}', value: 1}
          - {labels: '{alertname="LogmeshCollectionFailing"}', value: 2}
          - {labels: '{alertname="LogmeshArchiveFailing"}', value: 1}
          - {labels: '{alertname="LogmeshJobFailed"}', value: 1}
          - {labels: '{alertname="LogmeshRuleFailing"}', value: 1}
          - {labels: '{alertname="LogmeshTokenExpiring"}', value: 1}
          - {labels: '{alertname="LogmeshCertificateExpiring"}', value: 1}
          - {labels: '{alertname="LogmeshForwarderSilent"}', value: 1}
          - {labels: '{alertname="LogmeshForwarderLate"}', value: 1}
          - {labels: '{alertname="LogmeshForwarderTroubled"}', value: 1}
      - {expr: *firing, eval_time: 12m, exp_samples: []}
    alert_rule_test:
      - alertname: LogmeshDiskFilling
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: logmesh, instance: b, severity: warning}
            exp_annotations: {summary: The disk of b is full in 2h 0m 0s}

# Unit tests of rules.yaml, for `promtool test rules`. The instance "bad" must raise the alert, and
# the instance "good" none.
rule_files: [rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{instance="bad",job="rutter"}', values: 0+0x40}
      - {series: 'up{instance="good",job="rutter"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterMemberDown",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_has_leader{instance="bad"}', values: 0+0x40}
      - {series: 'rutter_has_leader{instance="good"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterNoLeader",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_peer_up{instance="bad"}', values: 0+0x40}
      - {series: 'rutter_peer_up{instance="good"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterPeerUnreachable",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_peer_lag_entries{instance="bad"}', values: 5000+0x40}
      - {series: 'rutter_peer_up{instance="bad"}', values: 1+0x40}
      - {series: 'rutter_peer_lag_entries{instance="good"}', values: 5+0x40}
      - {series: 'rutter_peer_up{instance="good"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterPeerLagging",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_leader_changes_seen_total{instance="bad"}', values: 0+1x40}
      - {series: 'rutter_leader_changes_seen_total{instance="good"}', values: 5+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterFrequentElections",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - series: rutter_peer_round_trip_time_seconds_bucket{le="0.256",instance="bad"}
        values: 0+0x40
      - series: rutter_peer_round_trip_time_seconds_bucket{le="8.192",instance="bad"}
        values: 0+10x40
      - series: rutter_peer_round_trip_time_seconds_bucket{le="+Inf",instance="bad"}
        values: 0+10x40
      - series: rutter_peer_round_trip_time_seconds_bucket{le="0.256",instance="good"}
        values: 0+10x40
      - series: rutter_peer_round_trip_time_seconds_bucket{le="8.192",instance="good"}
        values: 0+10x40
      - series: rutter_peer_round_trip_time_seconds_bucket{le="+Inf",instance="good"}
        values: 0+10x40
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterSlowPeers",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_log_sync_running_seconds{instance="bad"}', values: 30+0x40}
      - {series: 'rutter_log_sync_running_seconds{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterSlowDisk",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_proposals_failed_total{instance="bad"}', values: 0+60x40}
      - {series: 'rutter_proposals_failed_total{instance="good"}', values: 5+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterWritesFailing",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_disk_free_bytes{instance="bad"}', values: 5+0x40}
      - {series: 'rutter_disk_size_bytes{instance="bad"}', values: 100+0x40}
      - {series: 'rutter_disk_free_bytes{instance="good"}', values: 50+0x40}
      - {series: 'rutter_disk_size_bytes{instance="good"}', values: 100+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterDiskFilling",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_state_size_bytes{instance="bad"}', values: 90+0x40}
      - {series: 'rutter_state_limit_bytes{instance="bad"}', values: 100+0x40}
      - {series: 'rutter_state_size_bytes{instance="good"}', values: 50+0x40}
      - {series: 'rutter_state_limit_bytes{instance="good"}', values: 100+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterStateNearLimit",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_history_damaged_entries{instance="bad"}', values: 3+0x40}
      - {series: 'rutter_history_damaged_entries{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterHistoryDamaged",instance="bad"}', value: 1}]
  - interval: 4m
    input_series:
      - {series: 'rutter_backup_timestamp_seconds{instance="bad"}', values: 1+0x420}
      - {series: 'rutter_backup_timestamp_seconds{instance="good"}', values: 0+0x420}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 27h
        exp_samples: [{labels: '{alertname="RutterBackupOld",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_backup_timestamp_seconds{instance="bad"}', values: 0+0x40}
      - {series: 'rutter_backup_lacks_volume{persistentvolumeclaim="data"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterBackupOld",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_clock_offset_seconds{instance="bad"}', values: -60+0x40}
      - {series: 'rutter_clock_offset_seconds{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterClockWrong",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - series: rutter_certificate_expiration_timestamp_seconds{instance="bad"}
        values: 86400+0x40
      - series: rutter_certificate_expiration_timestamp_seconds{instance="good"}
        values: 99999999+0x40
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterCertificateExpiring",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_problem{name="node-not-ready",instance="bad"}', values: 1+0x40}
      - {series: 'rutter_problem{name="node-not-ready",instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterNodeNotReady",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_node_conditions{instance="bad"}', values: 1+0x40}
      - {series: 'rutter_node_conditions{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterNodeCondition",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_node_warnings_total{reason="FailedMount",instance="bad"}', values: 0+1x40}
      - {series: 'rutter_node_warnings_total{reason="FailedMount",instance="good"}', values: 5+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterNodeWarnings",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_pod_start_wait_seconds{instance="bad"}', values: 2000+0x40}
      - {series: 'rutter_pod_start_wait_seconds{instance="good"}', values: 5+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterPodsNotStarting",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'workqueue_depth{instance="bad"}', values: 500+0x40}
      - {series: 'workqueue_depth{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterControllersBehind",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - series: >-
          apiserver_admission_webhook_rejection_count{
          error_type="calling_webhook_error",instance="bad"}
        values: 0+10x40
      - series: apiserver_admission_webhook_rejection_count{error_type="no_error",instance="good"}
        values: 0+10x40
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterWebhookFailing",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_watches_blocked{instance="bad"}', values: 2+0x40}
      - {series: 'rutter_watches_blocked{instance="good"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterWatchesBlocked",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_cloud_call_errors_total{instance="bad"}', values: 0+10x40}
      - {series: 'rutter_cloud_call_errors_total{instance="good"}', values: 5+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterCloudFailing",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_secrets_encrypted{instance="bad"}', values: 0+0x40}
      - {series: 'rutter_secrets_encrypted{instance="good"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterSecretsUnencrypted",instance="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'rutter_problem{name="encryption-key-missing",instance="bad"}', values: 1+0x40}
      - {series: 'rutter_problem{name="peer-down",instance="good"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="RutterProblem",instance="bad"}', value: 1}]

# Alert rules for the members, scraped as the job "rutter": see
# docs/guides/operations/monitoring.md.
groups:
  - name: rutter
    rules:
      - alert: RutterMemberDown
        expr: up{job="rutter"} == 0 or rutter_healthy == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A member is down or serves no requests.
          runbook: docs/guides/operations/runbooks.md#ruttermemberdown
      - alert: RutterNoLeader
        expr: rutter_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member has no leader, so its writes fail.
          runbook: docs/guides/operations/runbooks.md#rutternoleader
      - alert: RutterPeerUnreachable
        expr: rutter_peer_up == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The leader gets no answer from a member.
          runbook: docs/guides/operations/runbooks.md#rutterpeerunreachable
      - alert: RutterPeerLagging
        expr: rutter_peer_lag_entries > 1000 and rutter_peer_up == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member is far behind the leader.
          runbook: docs/guides/operations/runbooks.md#rutterpeerlagging
      - alert: RutterFrequentElections
        expr: increase(rutter_leader_changes_seen_total[15m]) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changes often.
          runbook: docs/guides/operations/runbooks.md#rutterfrequentelections
      - alert: RutterSlowPeers
        expr: >-
          histogram_quantile(0.9, rate(rutter_peer_round_trip_time_seconds_bucket[5m])) > 0.256
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Other members answer slowly.
          runbook: docs/guides/operations/runbooks.md#rutterslowpeers
      - alert: RutterSlowDisk
        expr: >-
          histogram_quantile(0.99, rate(rutter_log_sync_duration_seconds_bucket[5m])) > 0.5
          or rutter_log_sync_running_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member's disk is slow or stalled.
          runbook: docs/guides/operations/runbooks.md#rutterslowdisk
      - alert: RutterWritesFailing
        expr: rate(rutter_proposals_failed_total[5m]) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Writes through a member get no outcome.
          runbook: docs/guides/operations/runbooks.md#rutterwritesfailing
      - alert: RutterDiskFilling
        expr: rutter_disk_free_bytes / rutter_disk_size_bytes < 0.1 or rutter_disk_full > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member's disk is nearly full.
          runbook: docs/guides/operations/runbooks.md#rutterdiskfilling
      - alert: RutterStateNearLimit
        expr: >-
          rutter_state_size_bytes > 0.8 * rutter_state_limit_bytes
          or rutter_largest_namespace_size_bytes > 0.8 * rutter_namespace_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The objects will soon reach their size limit.
          runbook: docs/guides/operations/runbooks.md#rutterstatenearlimit
      - alert: RutterHistoryDamaged
        expr: rutter_history_damaged_entries > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A part of a member's history cannot be read.
          runbook: docs/guides/operations/runbooks.md#rutterhistorydamaged
      - alert: RutterBackupOld
        expr: >-
          time() - (topk(1, rutter_backup_timestamp_seconds) > 0) > 26 * 3600
          or (topk(1, rutter_backup_timestamp_seconds) == 0 and on () rutter_backup_lacks_volume)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup is more than a day old.
          runbook: docs/guides/operations/runbooks.md#rutterbackupold
      - alert: RutterClockWrong
        expr: abs(rutter_clock_offset_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member's clock differs from the others'.
          runbook: docs/guides/operations/runbooks.md#rutterclockwrong
      - alert: RutterCertificateExpiring
        expr: rutter_certificate_expiration_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: A certificate expires within a week.
          runbook: docs/guides/operations/runbooks.md#ruttercertificateexpiring
      - alert: RutterNodeNotReady
        expr: rutter_problem{name="node-not-ready"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node is not Ready.
          runbook: docs/guides/operations/runbooks.md#rutternodenotready
      - alert: RutterNodeCondition
        expr: rutter_node_conditions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A node is short of resources, or cannot set up its network.
          runbook: docs/guides/operations/runbooks.md#rutternodecondition
      - alert: RutterNodeWarnings
        expr: increase(rutter_node_warnings_total{reason!="other"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Agents keep failing at the same task.
          runbook: docs/guides/operations/runbooks.md#rutternodewarnings
      - alert: RutterPodsNotStarting
        expr: rutter_pod_start_wait_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A pod has a node, but does not start.
          runbook: docs/guides/operations/runbooks.md#rutterpodsnotstarting
      - alert: RutterControllersBehind
        expr: workqueue_depth > 100 or rate(workqueue_retries_total[5m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The controllers do not keep up.
          runbook: docs/guides/operations/runbooks.md#ruttercontrollersbehind
      - alert: RutterWebhookFailing
        expr: >-
          rate(apiserver_admission_webhook_rejection_count{error_type!="no_error"}[5m]) > 0
          or rate(apiserver_admission_webhook_fail_open_count[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Calls of an admission webhook fail.
          runbook: docs/guides/operations/runbooks.md#rutterwebhookfailing
      - alert: RutterWatchesBlocked
        expr: rutter_watches_blocked > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: A client does not read its watch.
          runbook: docs/guides/operations/runbooks.md#rutterwatchesblocked
      - alert: RutterCloudFailing
        expr: rate(rutter_cloud_call_errors_total[10m]) > 0 or rutter_cloud_machines_missing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cloud provider fails, or does not list a machine.
          runbook: docs/guides/operations/runbooks.md#ruttercloudfailing
      - alert: RutterSecretsUnencrypted
        expr: rutter_secrets_encrypted == 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: Secrets are stored in plain text.
          runbook: docs/guides/operations/runbooks.md#ruttersecretsunencrypted
      - alert: RutterProblem
        expr: rutter_problem{name!~"node-not-ready|peer-down|disk-stalled|reads-fail"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member reports a problem.
          runbook: docs/guides/operations/runbooks.md#rutterproblem

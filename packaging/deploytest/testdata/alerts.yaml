# Unit tests for `promtool test rules`.
# TestEveryAlertIsDocumentedAndTestedFiringAndNotFiring requires two cases for each alert, here or in alerts-*.yaml:
# a case in which the alert fires, and a case that has the alert's metrics but in which the alert does not fire.
rule_files: [alerts.yaml]
evaluation_interval: 10s
tests:
  - name: a node with many faults
    interval: 10s
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="sick"}', values: 0x120}
      - {series: 'up{job="conch", instance="sick"}', values: 1x30 0x90}
      - {series: 'conch_node_info{job="conch", instance="sick", node="n1"}', values: 1x30}
      - {series: 'conch_node_state{job="conch", instance="sick", state="serving"}', values: 0x120}
      - {series: 'conch_node_state{job="conch", instance="sick", state="read-only"}', values: 0x60 1x60}
      - {series: 'conch_node_state{job="conch", instance="sick", state="wrong-clock"}', values: 0x60 1x60}
      - {series: 'conch_node_damaged{job="conch", instance="sick", kind="disk-hung"}', values: 1x120}
      - {series: 'conch_job_last_run_failed{job="conch", instance="sick", name="backup"}', values: 1x120}
      - {series: 'conch_job_late{job="conch", instance="sick", cell="team-a", name="report"}', values: 1x120}
      - {series: 'conch_job_period_seconds{job="conch", instance="sick", name="backup"}', values: 86400x120}
      - {series: 'conch_job_next_period_timestamp_seconds{job="conch", instance="sick", name="backup"}', values: -100000x120}
      - {series: 'conch_state_bytes{job="conch", instance="sick"}', values: 1800000000x120}
      - {series: 'conch_quota_bytes{job="conch", instance="sick"}', values: 2000000000x120}
      - {series: 'conch_memory_needed_bytes{job="conch", instance="sick"}', values: 800x120}
      - {series: 'conch_memory_limit_bytes{job="conch", instance="sick"}', values: 1000x120}
      - {series: 'conch_fsync_seconds_bucket{job="conch", instance="sick", le="0.1"}', values: 0x120}
      - {series: 'conch_fsync_seconds_bucket{job="conch", instance="sick", le="0.3"}', values: 0+10x120}
      - {series: 'conch_fsync_seconds_bucket{job="conch", instance="sick", le="+Inf"}', values: 0+10x120}
      - {series: 'conch_certificate_expiry_timestamp_seconds{job="conch", instance="sick", port="client"}', values: 600000x120}
      - {series: 'conch_credentials_expiring{job="conch", instance="sick"}', values: 2x120}
      - {series: 'conch_backup_timestamp_seconds{job="conch", instance="sick"}', values: -100000x120}
      - {series: 'conch_raft_late_turns_total{job="conch", instance="sick"}', values: 0+1x120}
      - {series: 'conch_panics_total{job="conch", instance="sick"}', values: 0x60 1x60}
      - {series: 'conch_raft_refused_total{job="conch", instance="sick"}', values: 0x120}
    alert_rule_test:
      - alertname: ConchNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: conch}
            exp_annotations: {summary: "Cluster conch has no leader. No locks are granted, and holders stop within their TTL."}
      - alertname: ConchNodeDown
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: Node sick is down.}
      - alertname: ConchNodeUnwell
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: "Node sick is not healthy: see conch status."}
      - alertname: ConchNodeDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: conch, instance: sick, kind: disk-hung}
            exp_annotations: {summary: "Node sick is damaged (disk-hung), and may be unable to start again: see conch status."}
      - alertname: ConchWrongClock
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick, state: wrong-clock}
            exp_annotations: {summary: "The clock of sick differs from the majority of the nodes: fix the clock or its time service."}
      - alertname: ConchReadOnly
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: critical, job: conch, instance: sick, state: read-only}
            exp_annotations: {summary: "Writes that add data are rejected, because the storage quota is reached or a node is low on memory."}
      - alertname: ConchStateAlmostFull
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: "The data size is 1.676GiB, more than 80 % of the storage quota."}
      - alertname: ConchMemoryShort
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: Node sick needs more than 75 % of its memory limit.}
      - alertname: ConchSlowDisk
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: "An fsync on sick takes 280ms, which slows down writes."}
      - alertname: ConchCertificateExpires
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick, port: client}
            exp_annotations: {summary: The client port certificate of sick expires in 6d 22h 40m 0s.}
      - alertname: ConchAccessTokenExpires
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: "2 access tokens in use expire soon: conch status names them."}
      - alertname: ConchBackupOld
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: The last complete backup of conch is 1d 4h 5m 40s old.}
      - alertname: ConchTooBusy
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: Node sick gets too little CPU time.}
      - alertname: ConchDefect
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: sick}
            exp_annotations: {summary: "Node sick hit a bug, or another program is connecting to its port. Check its log."}
      - alertname: ConchJobFailed
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: backup}
            exp_annotations: {summary: "The last run of backup failed: see conch jobs status backup."}
      - alertname: ConchJobLate
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, cell: team-a, name: report}
            exp_annotations: {summary: "report did not start within its grace time: see conch jobs status report."}
      - alertname: ConchJobMissed
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: backup}
            exp_annotations: {summary: "backup did not run in its last period: see conch jobs status backup."}
  - name: a node without a leader cannot make a job late
    interval: 1m
    input_series:
      - {series: 'conch_job_late{job="conch", instance="n1", name="backup"}', values: 0x5}
      - {series: 'conch_job_late{job="conch", instance="n2", name="backup"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="conch", instance="n2"}', values: 0x5}
    alert_rule_test:
      - {alertname: ConchJobLate, eval_time: 5m, exp_alerts: []}
  - name: the backup of one cell hides no other cell
    interval: 5m
    input_series:
      - {series: 'conch_backup_timestamp_seconds{job="conch", instance="n1"}', values: 1+300x30}
      - {series: 'conch_backup_timestamp_seconds{job="conch", instance="n1", cell="never"}', values: 0x30}
      - {series: 'conch_backup_timestamp_seconds{job="conch", instance="n1", cell="once"}', values: -90000x30}
      - {series: 'conch_backup_timestamp_seconds{job="unsaved", instance="m1"}', values: 0x30}
    alert_rule_test:
      - alertname: ConchBackupMissing
        eval_time: 90m
        exp_alerts: []
      - alertname: ConchBackupMissing
        eval_time: 125m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, cell: never}
            exp_annotations: {summary: "Cell never of conch has no known backup: run conch snapshot save --all-cells."}
          - exp_labels: {severity: warning, job: unsaved}
            exp_annotations: {summary: "Cell default of unsaved has no known backup: run conch snapshot save --all-cells."}
      - alertname: ConchBackupOld
        eval_time: 125m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, cell: once}
            exp_annotations: {summary: "The last complete backup of conch, cell once, is 1d 3h 5m 0s old."}
  - name: a healthy cell hides no unhealthy cell
    interval: 10s
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="billing"}', values: 0x20}
      - {series: 'conch_cell_failed{job="conch", instance="n1", cell="orders"}', values: 1x20}
    alert_rule_test:
      - alertname: ConchNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: conch, cell: billing}
            exp_annotations: {summary: "Cluster conch has no leader in cell billing. No locks are granted, and holders stop within their TTL."}
      - alertname: ConchCellFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, instance: n1, cell: orders}
            exp_annotations: {summary: "Cell orders has stopped on n1: see conch cells ls."}
  - name: the health of the whole cluster
    interval: 10s
    input_series:
      - {series: 'conch_cell_healthy{job="conch", instance="n1", cell="default"}', values: 1x70}
      - {series: 'conch_cell_healthy{job="conch", instance="n1", cell="orders"}', values: 0x70}
      - {series: 'conch_cell_failure_tolerance{job="conch", instance="n1", cell="orders"}', values: -1x70}
      - {series: 'conch_cell_failure_tolerance{job="conch", instance="n1", cell="billing"}', values: -1x70}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="billing"}', values: 0x70}
      - {series: 'conch_health_problems{job="conch", instance="n1", kind="vote"}', values: 2x70}
      - {series: 'conch_health_problems{job="conch", instance="n1", kind="frontend"}', values: 1x70}
      - {series: 'conch_health_problems{job="conch", instance="n1", kind="link"}', values: 1x70}
      - {series: 'conch_health_problems{job="conch", instance="n1", kind="zone"}', values: 1x70}
    alert_rule_test:
      - alertname: ConchCellDegraded
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, cell: orders}
            exp_annotations: {summary: "Cell orders of conch lacks a leader or a replica: see conch status, and stop no other node."}
      - alertname: ConchCellDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: conch, cell: orders}
            exp_annotations: {summary: "No replica of cell orders of conch is running: see conch cells ls."}
      - alertname: ConchVoterMissing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: "A node of conch should vote, but is a learner: see conch status."}
      - alertname: ConchLinkBroken
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: "Two nodes of conch cannot reach each other: see conch status."}
      - alertname: ConchZoneRisk
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: "A cell of conch may not survive the loss of a zone: see conch status."}
      - alertname: ConchFrontendMisconfigured
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch}
            exp_annotations: {summary: "The cell of a compatible API of conch differs between nodes, or does not exist: see conch status."}

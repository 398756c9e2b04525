# Cases that span more than a day. The long evaluation interval keeps them fast.
rule_files: [alerts.yaml]
evaluation_interval: 1h
tests:
  - name: backups never succeed, and the pod is replaced in between
    interval: 1h
    input_series:
      - {series: 'conch_backup_timestamp_seconds{job="pods", namespace="prod", app="locks", instance="old"}', values: 0x12}
      - {series: 'conch_backup_timestamp_seconds{job="pods", namespace="prod", app="locks", instance="new"}', values: _x13 0x14}
    alert_rule_test:
      - {alertname: ConchBackupOld, eval_time: 23h, exp_alerts: []}
      - alertname: ConchBackupOld
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: warning, job: pods, namespace: prod, app: locks}
            exp_annotations: {summary: No backup of locks has succeeded for more than a day.}

  - name: a pause is forgotten
    interval: 1h
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x170}
      - {series: 'conch_job_paused{job="conch", instance="n1", name="forgotten"}', values: 1x170}
      - {series: 'conch_job_paused{job="conch", instance="n1", name="resumed"}', values: 1x100 0x70}
    alert_rule_test:
      - {alertname: ConchJobPaused, eval_time: 6d23h, exp_alerts: []}
      - alertname: ConchJobPaused
        eval_time: 7d1h
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: forgotten}
            exp_annotations: {summary: "forgotten has been paused for a week: see conch jobs status forgotten."}

rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: an invalid record, and cells with too many jobs or elections
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x20}
      - {series: 'conch_job_record_invalid{job="conch", instance="n1", name="team-a/odd"}', values: _x5 1x15}
      - {series: 'conch_job_monitoring_incomplete{job="conch", instance="n1"}', values: 1 0x19}
      - {series: 'conch_job_monitoring_incomplete{job="conch", instance="n1", cell="large"}', values: 0x4 1x15}
      - {series: 'conch_election_monitoring_incomplete{job="conch", instance="n1"}', values: 0x4 1x15}
    alert_rule_test:
      - {alertname: ConchJobRecordInvalid, eval_time: 4m, exp_alerts: []}
      - {alertname: ConchJobsUnmonitored, eval_time: 9m, exp_alerts: []}
      - {alertname: ConchElectionsUnmonitored, eval_time: 9m, exp_alerts: []}
      - alertname: ConchJobRecordInvalid
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: team-a/odd}
            exp_annotations: {summary: "team-a/odd cannot run, because its record is invalid: see conch jobs ls --check."}
      - alertname: ConchJobsUnmonitored
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, cell: large}
            exp_annotations: {summary: "Some jobs in cell large cannot fire an alert: see conch status."}
      - alertname: ConchElectionsUnmonitored
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch}
            exp_annotations: {summary: "Some elections cannot fire an alert: see conch status."}

  - name: beyond the first 1,000 jobs, only a cut-off node has series for a healthy job
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="conch", instance="n2"}', values: 0x5}
      - {series: 'conch_job_next_period_timestamp_seconds{job="conch", instance="n2", name="z"}', values: -9000x5}
      - {series: 'conch_job_period_seconds{job="conch", instance="n2", name="z"}', values: 60x5}
    alert_rule_test:
      - {alertname: ConchJobMissed, eval_time: 5m, exp_alerts: []}

  - name: a name that a shell would interpret is not part of a command
    interval: 1m
    input_series:
      - {series: 'conch_job_last_run_failed{job="conch", instance="n1", name="x;>marker"}', values: 1x5}
    alert_rule_test:
      - alertname: ConchJobFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: "x;>marker"}
            exp_annotations: {summary: "The last run of x;>marker failed: see conch jobs status NAME."}

  - name: problems from the fifth minute on, and a cut-off node with outdated series
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="n2"}', values: 0x20}
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x20}
      - {series: 'conch_job_skipped{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_job_crontab_rejected{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_job_without_replica{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_job_without_standby{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_job_replicas_disagree{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_election_failing{job="conch", instance="n1", name="x"}', values: _x5 1x15}
      - {series: 'conch_election_failing{job="conch", instance="n2", name="old"}', values: 1x20}
      - {series: 'conch_job_running_seconds{job="conch", instance="n1", name="x"}', values: 0+60x20}
      - {series: 'conch_job_period_seconds{job="conch", instance="n1", name="x"}', values: 250x20}
      - {series: 'conch_job_running_seconds{job="conch", instance="n2", name="old"}', values: 900+60x20}
      - {series: 'conch_job_period_seconds{job="conch", instance="n2", name="old"}', values: 250x20}
    alert_rule_test:
      - {alertname: ConchJobSkipped, eval_time: 4m, exp_alerts: []}
      - alertname: ConchJobSkipped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "x skipped a run, because it had run under another schedule: see conch jobs ls --check."}
      - {alertname: ConchJobRunsTooLong, eval_time: 9m, exp_alerts: []}
      - alertname: ConchJobRunsTooLong
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "A run of x is taking longer than its period: check whether it hangs."}
      - {alertname: ConchCrontabRejected, eval_time: 4m, exp_alerts: []}
      - alertname: ConchCrontabRejected
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "A replica cannot reload or follow the crontab of x: see conch jobs ls --check."}
      - {alertname: ConchJobWithoutReplica, eval_time: 6m, exp_alerts: []}
      - alertname: ConchJobWithoutReplica
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "x has no live replica: see conch jobs ls --check."}
      - {alertname: ConchJobWithoutStandby, eval_time: 6m, exp_alerts: []}
      - alertname: ConchJobWithoutStandby
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "x has only one replica left: see conch jobs ls --check."}
      - {alertname: ConchJobReplicasDisagree, eval_time: 6m, exp_alerts: []}
      - alertname: ConchJobReplicasDisagree
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "The replicas of x have different lines: see conch jobs ls --check."}
      - {alertname: ConchElectionFailing, eval_time: 6m, exp_alerts: []}
      - alertname: ConchElectionFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: x}
            exp_annotations: {summary: "The leaders of election x keep failing: see conch status."}

  - name: a retry and a pause hold the alert of a failure back until they end
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x10}
      - {series: 'conch_job_last_run_failed{job="conch", instance="n1", name="sync"}', values: 1x10}
      - {series: 'conch_job_state{job="conch", instance="n1", name="sync", state="retrying"}', values: 1x2 stale}
      - {series: 'conch_job_state{job="conch", instance="n1", name="sync", state="paused"}', values: _x3 1x2 stale}
      - {series: 'conch_job_state{job="conch", instance="n1", name="sync", state="failed"}', values: _x6 1x4}
    alert_rule_test:
      - {alertname: ConchJobFailed, eval_time: 1m, exp_alerts: []}
      - {alertname: ConchJobFailed, eval_time: 4m, exp_alerts: []}
      - alertname: ConchJobFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch, name: sync}
            exp_annotations: {summary: "The last run of sync failed: see conch jobs status sync."}

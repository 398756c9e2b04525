rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: elections without a leader, of which one is compacted, and a cut-off node that reports a stale leader
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n2"}', values: 1x4 0x15}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="vacant"}', values: 1x4 0x15}
      - {series: 'conch_election_has_leader{job="conch", instance="n2", name="vacant"}', values: 1x20}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="compacted"}', values: 1x4 0x2 stale}
    alert_rule_test:
      - alertname: ConchElectionHasNoLeader
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: vacant}
            exp_annotations: {summary: "Election vacant has no leader: check its candidates and their health checks."}
          - exp_labels: {severity: warning, job: conch, name: compacted}
            exp_annotations: {summary: "Election compacted has no leader: check its candidates and their health checks."}

  - name: a short failover, a cell without a Raft leader, and a cell with too many elections
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x20}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="primary"}', values: 1x13 0 1x5}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="down"}', values: 1x4 0x15}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", cell="down", name="primary"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="large"}', values: 1x20}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", cell="large", name="zone"}', values: 1x4 stale}
      - {series: 'conch_election_metrics_truncated{job="conch", instance="n1", cell="large"}', values: 0x4 1x15}
    alert_rule_test:
      - {alertname: ConchElectionHasNoLeader, eval_time: 14m, exp_alerts: []}

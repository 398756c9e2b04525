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
            exp_annotations: {summary: "Election vacant has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
          - exp_labels: {severity: warning, job: conch, name: compacted}
            exp_annotations: {summary: "Election compacted has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}

  - name: a short failover, a removed election, a cell without a Raft leader, and a cell with too many elections
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x20}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="primary"}', values: 1x13 0 1x5}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="retired"}', values: 1x2 0x2 stale}
      - {series: 'conch_election_removed{job="conch", instance="n1", name="retired"}', values: _x6 1x2 stale}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="down"}', values: 1x4 0x15}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", cell="down", name="primary"}', values: 1x20}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1", cell="large"}', values: 1x20}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", cell="large", name="zone"}', values: 1x4 stale}
      - {series: 'conch_election_metrics_truncated{job="conch", instance="n1", cell="large"}', values: 0x4 1x15}
    alert_rule_test:
      - {alertname: ConchElectionHasNoLeader, eval_time: 14m, exp_alerts: []}

  - name: three elections lose their leaders; one is removed, one is removed and used again, and one is left alone
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x200}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="left"}', values: 1x4 0x195}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="removed"}', values: 1x4 0x14 stale}
      - {series: 'conch_election_failing{job="conch", instance="n1", name="removed"}', values: 1x19 stale}
      - {series: 'conch_election_removed{job="conch", instance="n1", name="removed"}', values: _x20 1x59 stale}
      - {series: 'conch_election_has_leader{job="conch", instance="n1", name="reused"}', values: 1x4 0x14 stale _x9 1x9 stale}
      - {series: 'conch_election_removed{job="conch", instance="n1", name="reused"}', values: _x20 1x9 stale}
    alert_rule_test:
      - alertname: ConchElectionHasNoLeader
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: left}
            exp_annotations: {summary: "Election left has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
          - exp_labels: {severity: warning, job: conch, name: removed}
            exp_annotations: {summary: "Election removed has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
          - exp_labels: {severity: warning, job: conch, name: reused}
            exp_annotations: {summary: "Election reused has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
      - alertname: ConchElectionFailing
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: removed}
            exp_annotations: {summary: "The leaders of election removed keep failing: see conch status."}
      - {alertname: ConchElectionFailing, eval_time: 21m, exp_alerts: []}
      - alertname: ConchElectionHasNoLeader
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: left}
            exp_annotations: {summary: "Election left has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
      - alertname: ConchElectionHasNoLeader
        eval_time: 190m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, name: left}
            exp_annotations: {summary: "Election left has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}
          - exp_labels: {severity: warning, job: conch, name: reused}
            exp_annotations: {summary: "Election reused has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."}

  - name: a leader that stays disconnected, crashes with the default TTL, and a cut-off node that reports a stale time
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="conch", instance="n1", cluster="conch"}', values: 1x10}
      - {series: 'conch_raft_has_leader{job="conch", instance="n1"}', values: 1x10}
      - {series: 'conch_raft_has_leader{job="conch", instance="n2"}', values: 0x10}
      - {series: 'conch_holder_disconnected_seconds{job="conch", instance="n1"}', values: 12x4 30+60x5}
      - {series: 'conch_holder_disconnected_seconds{job="conch", instance="n2"}', values: 90x10}
    alert_rule_test:
      - {alertname: ConchHolderDisconnected, eval_time: 5m, exp_alerts: []}
      - alertname: ConchHolderDisconnected
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: conch, conch_cluster: conch}
            exp_annotations: {summary: "A holder or leader has been disconnected for over a minute: see conch status."}

# Cases with the labels of pod discovery: all clusters share one job, and a pod that is deleted or Pending has no series at all.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a cluster with a leader hides no cluster without a leader
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="pods", namespace="prod", app="locks", instance="a"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="pods", namespace="prod", app="jobs", instance="b"}', values: 0x5}
      - {series: 'conch_raft_has_leader{job="pods", namespace="test", app="locks", instance="c"}', values: 0x5}
      - {series: 'conch_raft_has_leader{job="machines", instance="d"}', values: 1x5}
      - {series: 'conch_node_info{job="machines", instance="d", cluster="east"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="machines", instance="e"}', values: 0x5}
      - {series: 'conch_node_info{job="machines", instance="e", cluster="west", version="1.0.0"}', values: 1x5}
      - {series: 'conch_node_info{job="machines", instance="e", cluster="west", version="1.1.0"}', values: 1x5}
    alert_rule_test:
      - alertname: ConchNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: pods, namespace: prod, app: jobs}
            exp_annotations: {summary: "Cluster jobs has no leader. No locks are granted, and holders stop within their TTL."}
          - exp_labels: {severity: critical, job: pods, namespace: test, app: locks}
            exp_annotations: {summary: "Cluster locks has no leader. No locks are granted, and holders stop within their TTL."}
          - exp_labels: {severity: critical, job: machines, conch_cluster: west}
            exp_annotations: {summary: "Cluster machines has no leader. No locks are granted, and holders stop within their TTL."}

  - name: the targets have a cluster label of their own, so Prometheus renames the label of the nodes
    interval: 1m
    input_series:
      - {series: 'conch_raft_has_leader{job="pods", cluster="k8s-1", instance="a"}', values: 1x10}
      - {series: 'conch_node_info{job="pods", cluster="k8s-1", instance="a", exported_cluster="east"}', values: 1x10}
      - {series: 'conch_raft_has_leader{job="pods", cluster="k8s-1", instance="b"}', values: 0x10}
      - {series: 'conch_node_info{job="pods", cluster="k8s-1", instance="b", exported_cluster="west"}', values: 1x10}
      - {series: 'conch_node_info{job="pods", cluster="k8s-2", instance="c", exported_cluster="east"}', values: 1x2 stale}
    promql_expr_test:
      - expr: count by (alertname, cluster, conch_cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ConchNoLeader", cluster="k8s-1", conch_cluster="west"}', value: 1}
          - {labels: '{alertname="ConchClusterDown", cluster="k8s-2", conch_cluster="east"}', value: 1}

  - name: a healthy cluster hides no other fault of a cluster in another namespace
    interval: 1m
    input_series:
      - {series: 'conch_cell_healthy{job="pods", namespace="test", instance="a", cell="orders"}', values: 1x15}
      - {series: 'conch_raft_has_leader{job="pods", namespace="test", instance="a", cell="orders"}', values: 1x15}
      - {series: 'conch_peer_connected{job="pods", namespace="test", instance="a", name="conch-2"}', values: 1x15}
      - {series: 'conch_backup_timestamp_seconds{job="pods", namespace="test", instance="a"}', values: 1x15}
      - {series: 'conch_cell_healthy{job="pods", namespace="prod", instance="b", cell="orders"}', values: 0x15}
      - {series: 'conch_cell_failure_tolerance{job="pods", namespace="prod", instance="b", cell="orders"}', values: -1x15}
      - {series: 'conch_peer_connected{job="pods", namespace="prod", instance="b", name="conch-2"}', values: 0x15}
      - {series: 'conch_backup_timestamp_seconds{job="pods", namespace="prod", instance="b"}', values: -90000x15}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ConchCellDegraded", namespace="prod"}', value: 1}
          - {labels: '{alertname="ConchCellDown", namespace="prod"}', value: 1}
          - {labels: '{alertname="ConchNodeUnreachable", namespace="prod"}', value: 1}
          - {labels: '{alertname="ConchBackupOld", namespace="prod"}', value: 1}

  - name: a pod is deleted, its replacement stays Pending, and a failing pod of another application takes its address
    interval: 1m
    input_series:
      - {series: 'up{job="pods", namespace="prod", app="locks", pod="locks-0", instance="a"}', values: 1x5 stale}
      - {series: 'up{job="pods", namespace="prod", app="shop", pod="shop-x", instance="a"}', values: _x7 0x20}
      - {series: 'conch_node_info{job="pods", namespace="prod", app="locks", pod="locks-0", instance="a", cluster="conch"}', values: 1x5 stale}
      - {series: 'conch_node_info{job="pods", namespace="prod", app="locks", pod="locks-1", instance="b", cluster="conch"}', values: 1x20}
      - {series: 'conch_peer_connected{job="pods", namespace="prod", app="locks", pod="locks-1", instance="b", name="locks-0"}', values: 1x5 0x15}
    alert_rule_test:
      - {alertname: ConchNodeUnreachable, eval_time: 7m, exp_alerts: []}
      - alertname: ConchNodeUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: pods, namespace: prod, app: locks, conch_cluster: conch, name: locks-0}
            exp_annotations:
              summary: >-
                No other node of locks can reach node locks-0. Check its pod or machine.
                If the node is permanently gone, run conch members remove.
      - {alertname: ConchNodeDown, eval_time: 20m, exp_alerts: []}
      - {alertname: ConchClusterDown, eval_time: 20m, exp_alerts: []}

  - name: a pod stays Pending at installation, so the cluster cannot bootstrap
    interval: 1m
    input_series:
      - {series: 'conch_node_state{job="pods", instance="a", state="starting"}', values: 1x5}
      - {series: 'conch_raft_has_leader{job="pods", instance="a"}', values: 0x5}
      - {series: 'conch_peer_connected{job="pods", instance="a", name="running"}', values: 0x5}
      - {series: 'conch_peer_connected{job="pods", instance="a", name="pending"}', values: 0x5}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="ConchNoLeader"}', value: 1}]

  - name: a rollout changes addresses, and a scale-down removes a member
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="pods", pod="conch-0", instance="old", cluster="conch"}', values: 1x5 stale}
      - {series: 'conch_node_info{job="pods", pod="conch-0", instance="new", cluster="conch"}', values: _x7 1x20}
      - {series: 'conch_node_info{job="pods", pod="conch-1", instance="b", cluster="conch"}', values: 1x10 stale}
      - {series: 'conch_peer_connected{job="pods", pod="conch-1", instance="b", name="conch-0"}', values: 1x5 0 1x3 stale}
      - {series: 'conch_peer_connected{job="pods", pod="conch-0", instance="new", name="conch-1"}', values: _x7 1x3 stale}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[25m])', eval_time: 25m, exp_samples: []}

  - name: all pods of one cluster vanish, and another cluster starts to reject scrapes
    interval: 1m
    input_series:
      - {series: 'conch_node_info{job="pods", namespace="prod", app="locks", instance="a", cluster="conch"}', values: 1x5 stale}
      - {series: 'conch_node_info{job="pods", namespace="test", app="locks", instance="b", cluster="conch"}', values: 1x20}
      - {series: 'conch_node_info{job="pods", namespace="test", app="jobs", instance="c", cluster="conch"}', values: 1x5 stale}
      - {series: 'conch_scrape_refused{job="pods", namespace="test", app="jobs", instance="c"}', values: _x6 1x14}
    alert_rule_test:
      - alertname: ConchClusterDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: pods, namespace: prod, app: locks, conch_cluster: conch}
            exp_annotations: {summary: No node of locks responds to Prometheus. Check its pods or machines.}
      - alertname: ConchScrapeRejected
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: pods, namespace: test, app: jobs, instance: c}
            exp_annotations: {summary: "Node c rejects scrapes, so its alerts cannot fire: give Prometheus an access token with the monitor role."}

  - name: no pod has ever started
    interval: 1m
    input_series:
      - {series: 'up{job="pods", app="shop", instance="a"}', values: 1x20}
    alert_rule_test:
      - alertname: ConchMetricsAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Prometheus has no metrics from Conch. Check that the nodes have started, and that Prometheus scrapes them."}

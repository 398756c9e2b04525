# Alerts for Prometheus. docs/monitoring.md lists the causes and what to do.
# Series and alerts for cells other than default have a cell label. The conch_cell_ series also have it for default.
#
# One scrape job often has several clusters, so every aggregation keeps the labels that tell clusters apart: job, cluster,
# namespace (or kubernetes_namespace), app (the Helm release) and conch_cluster (the name in conch serve --cluster).
# The branch "or ignoring (conch_cluster)" keeps the series of a node whose conch_node_info is missing.
groups:
  - name: conch
    rules:
      # Alerts carry the cluster's name as conch_cluster, because the label cluster often names the Kubernetes cluster.
      # If the target has that label, Prometheus renames the node's label to exported_cluster.
      # topk leaves one series for each node, which the joins below require.
      - record: instance:conch_node:info
        expr: |
          topk by (job, namespace, instance) (1, group by (job, cluster, namespace, kubernetes_namespace, app, instance, conch_cluster) (
            label_replace(conch_node_info{exported_cluster!=""}, "conch_cluster", "$1", "exported_cluster", "(.+)")
            or label_replace(label_replace(conch_node_info{exported_cluster=""}, "conch_cluster", "$1", "cluster", "(.+)"), "cluster", "", "cluster", ".*")
          ))
      - record: cell:conch_raft_has_leader:max
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_raft_has_leader * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_raft_has_leader
          )
      - record: election:conch_election_has_leader:max # A node without a Raft leader may report a stale value.
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_election_has_leader * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_election_has_leader
            ) and on (job, namespace, instance, cell) conch_raft_has_leader == 1
          )
      - record: election:conch_election_removed:max # The last value tells a removed election from one that has disappeared.
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_election_removed * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_election_removed
            ) and on (job, namespace, instance, cell) conch_raft_has_leader == 1
          )
          or election:conch_election_has_leader:max * 0
      - record: cell:conch_backup_timestamp_seconds:max
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_backup_timestamp_seconds * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_backup_timestamp_seconds
          )

      - alert: ConchNoLeader
        expr: cell:conch_raft_has_leader:max == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ or $labels.app $labels.job }} has no leader{{ with $labels.cell }} in cell {{ . }}{{ end }}. No locks are granted, and holders stop within their TTL.
      - alert: ConchClusterDown # The last line excludes nodes that respond without their name, as for a rejected scrape.
        expr: |
          group by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) (last_over_time(instance:conch_node:info[1d]))
          unless on (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) instance:conch_node:info
          unless on (job, namespace, kubernetes_namespace, app) ({__name__=~"conch_.+"} unless on (job, namespace, instance) conch_node_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ or $labels.app $labels.job }} responds to Prometheus. Check its pods or machines.
      - alert: ConchMetricsAbsent
        expr: absent({__name__=~"conch_.+"}) unless on () last_over_time(instance:conch_node:info[1d])
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no metrics from Conch. Check that the nodes have started, and that Prometheus scrapes them.
      - alert: ConchScrapeRejected
        expr: conch_scrape_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} rejects scrapes, so its alerts cannot fire: give Prometheus an access token with the monitor role."
      - alert: ConchNodeDown # Another pod may have taken over the node's IP address, so the address alone does not identify the node.
        expr: up == 0 and on (job, namespace, kubernetes_namespace, app, pod, instance) last_over_time(conch_node_info[1w])
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is down.
      # A pod that is deleted or Pending is not a scrape target and has no up series, so only its peers can report it.
      # Before bootstrap, a node connects to no peer at all.
      - alert: ConchNodeUnreachable
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, name) (
            (
              conch_peer_connected * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_peer_connected
            ) unless on (job, namespace, instance) conch_node_state{state="starting", cell=""} == 1
          ) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            No other node of {{ or $labels.app $labels.job }} can reach node {{ $labels.name }}. Check its pod or machine.
            If the node is permanently gone, run conch members remove.
      - alert: ConchNodeUnwell
        expr: max without (state) (conch_node_state{state=~"serving|read-only|wrong-clock"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is not healthy: see conch status."
      - alert: ConchNodeDamaged
        expr: conch_node_damaged == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} is damaged ({{ $labels.kind }}), and may be unable to start again: see conch status."
      - alert: ConchCellFailed
        expr: conch_cell_failed == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Cell {{ $labels.cell }} has stopped on {{ $labels.instance }}: see conch cells ls."
      - alert: ConchCellDegraded
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_cell_healthy * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_cell_healthy
          ) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cell {{ $labels.cell }} of {{ or $labels.app $labels.job }} lacks a leader or a replica: see conch status, and stop no other node."
      - alert: ConchCellDown # ConchNoLeader covers the cells that still run on some node
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_cell_failure_tolerance{cell!="default"} * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_cell_failure_tolerance{cell!="default"}
          ) < 0 unless cell:conch_raft_has_leader:max
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No replica of cell {{ $labels.cell }} of {{ or $labels.app $labels.job }} is running: see conch cells ls."
      - alert: ConchVoterMissing
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) (
            conch_health_problems{kind="vote"} * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_health_problems{kind="vote"}
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ or $labels.app $labels.job }} should vote, but is a learner: see conch status."
      - alert: ConchFrontendMisconfigured
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) (
            conch_health_problems{kind="frontend"} * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_health_problems{kind="frontend"}
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cell of a compatible API of {{ or $labels.app $labels.job }} differs between nodes, or does not exist: see conch status."
      - alert: ConchLinkBroken
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) (
            conch_health_problems{kind="link"} * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_health_problems{kind="link"}
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Two nodes of {{ or $labels.app $labels.job }} cannot reach each other: see conch status."
      - alert: ConchZoneRisk
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster) (
            conch_health_problems{kind="zone"} * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_health_problems{kind="zone"}
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A cell of {{ or $labels.app $labels.job }} may not survive the loss of a zone: see conch status."
      - alert: ConchWrongClock
        expr: conch_node_state{state="wrong-clock"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the majority of the nodes: fix the clock or its time service."
      - alert: ConchReadOnly
        expr: conch_node_state{state="read-only"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Writes that add data are rejected, because the storage quota is reached or a node is low on memory.
      - alert: ConchStateAlmostFull
        expr: conch_state_bytes > 0.8 * conch_quota_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The data size is {{ $value | humanize1024 }}B, more than 80 % of the storage quota.
      - alert: ConchMemoryShort
        expr: conch_memory_limit_bytes > 0 and conch_memory_needed_bytes > 0.75 * conch_memory_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} needs more than 75 % of its memory limit.
      - alert: ConchSlowDisk
        expr: histogram_quantile(0.9, rate(conch_fsync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}, which slows down writes.
      - alert: ConchCertificateExpires
        expr: |
          conch_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless conch_certificate_renewal_timestamp_seconds > time()
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if eq $labels.port "client-ca" }}A client CA{{ else }}The {{ $labels.port }} port certificate{{ end }}
            of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
      - alert: ConchAccessTokenExpires
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_credentials_expiring * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_credentials_expiring
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} access tokens in use expire soon: conch status names them."
      - alert: ConchBackupOld # The second line matches a cell that existed a day ago and has never been backed up.
        expr: |
          time() - (cell:conch_backup_timestamp_seconds:max != 0) > 86400
          or cell:conch_backup_timestamp_seconds:max == 0 and last_over_time(cell:conch_backup_timestamp_seconds:max[1h] offset 1d)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $value }}The last complete{{ else }}No{{ end }} backup of {{ or $labels.app $labels.job }}{{ with $labels.cell }}, cell {{ . }},{{ end }}
            {{ if $value }}is {{ $value | humanizeDuration }} old{{ else }}has succeeded for more than a day{{ end }}.
      - alert: ConchBackupMissing
        expr: cell:conch_backup_timestamp_seconds:max == 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: 'Cell {{ or $labels.cell "default" }} of {{ or $labels.app $labels.job }} has no known backup: run conch snapshot save --all-cells.'
      - alert: ConchTooBusy
        expr: rate(conch_raft_late_turns_total[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} gets too little CPU time.
      - alert: ConchDefect
        expr: increase(conch_panics_total[1h]) > 0 or increase(conch_raft_refused_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} hit a bug, or another program is connecting to its port. Check its log.
      # Any client can choose a job's name, so a suggested command has NAME in place of a name that a shell would interpret.
      - alert: ConchJobFailed
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_last_run_failed * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_last_run_failed
            ) unless on (job, namespace, instance, cell, name) conch_job_state{state=~"retrying|paused"}
          ) == 1
        labels: {severity: warning}
        annotations:
          summary: 'The last run of {{ $labels.name }} failed: see conch jobs status {{ reReplaceAll `^-.*|.*[^\w./:-].*` "NAME" $labels.name }}.'
      - alert: ConchJobLate
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_late * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_late
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0 # Such a node may have missed the run's record.
          ) == 1
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.name }} did not start within its grace time: see conch jobs status {{ reReplaceAll `^-.*|.*[^\w./:-].*` "NAME" $labels.name }}.'
      - alert: ConchJobMissed
        expr: |
          time() - max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              (conch_job_next_period_timestamp_seconds + conch_job_period_seconds)
                * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) (conch_job_next_period_timestamp_seconds + conch_job_period_seconds)
            ) unless on (job, namespace, instance, cell) ( # A cut-off node may be the only node with series for the job.
              conch_raft_has_leader == 0 and on (job, namespace, kubernetes_namespace, app, cell) cell:conch_raft_has_leader:max == 1
            )
          ) > 3600
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.name }} did not run in its last period: see conch jobs status {{ reReplaceAll `^-.*|.*[^\w./:-].*` "NAME" $labels.name }}.'
      - alert: ConchJobSkipped
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_skipped * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_skipped
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} skipped a run, because it had run under another schedule: see conch jobs ls --check."
      - alert: ConchJobRunsTooLong
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              (conch_job_running_seconds / conch_job_period_seconds)
                * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) (conch_job_running_seconds / conch_job_period_seconds)
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A run of {{ $labels.name }} is taking longer than its period: check whether it hangs."
      - alert: ConchCrontabRejected
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_crontab_rejected * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_crontab_rejected
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        labels: {severity: warning}
        annotations:
          summary: "A replica cannot reload or follow the crontab of {{ $labels.name }}: see conch jobs ls --check."
      - alert: ConchJobWithoutReplica
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_without_replica * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_without_replica
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} has no live replica: see conch jobs ls --check."
      - alert: ConchJobWithoutStandby
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_without_standby * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_without_standby
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} has only one replica left: see conch jobs ls --check."
      - alert: ConchJobReplicasDisagree
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_job_replicas_disagree * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_job_replicas_disagree
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The replicas of {{ $labels.name }} have different lines: see conch jobs ls --check."
      - alert: ConchJobPaused
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            conch_job_paused * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_job_paused
          ) == 1
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.name }} has been paused for a week: see conch jobs status {{ reReplaceAll `^-.*|.*[^\w./:-].*` "NAME" $labels.name }}.'
      - alert: ConchJobRecordInvalid
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            conch_job_record_invalid * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_job_record_invalid
          ) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} cannot run, because its record is invalid: see conch jobs ls --check."
      - alert: ConchJobsUnmonitored
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_job_monitoring_incomplete * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_job_monitoring_incomplete
          ) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some jobs{{ with $labels.cell }} in cell {{ . }}{{ end }} cannot fire an alert: see conch status."
      - alert: ConchHolderDisconnected
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            (
              conch_holder_disconnected_seconds * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_holder_disconnected_seconds
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) > 60
        labels: {severity: warning}
        annotations:
          summary: "A holder or leader{{ with $labels.cell }} in cell {{ . }}{{ end }} has been disconnected for over a minute: see conch status."
      - alert: ConchElectionFailing
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell, name) (
            (
              conch_election_failing * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
              or ignoring (conch_cluster) conch_election_failing
            ) unless on (job, namespace, instance, cell) conch_raft_has_leader == 0
          ) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leaders of election {{ $labels.name }} keep failing: see conch status."
      - alert: ConchElectionsUnmonitored
        expr: |
          max by (job, cluster, namespace, kubernetes_namespace, app, conch_cluster, cell) (
            conch_election_monitoring_incomplete * on (job, namespace, instance) group_left (conch_cluster) instance:conch_node:info
            or ignoring (conch_cluster) conch_election_monitoring_incomplete
          ) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some elections{{ with $labels.cell }} in cell {{ . }}{{ end }} cannot fire an alert: see conch status."
      # An election without a leader loses its series at the next compaction, so the rule also looks back. A series may instead be
      # missing because the cell has too many elections, or because the cell has no Raft leader, which ConchNoLeader reports.
      - alert: ConchElectionHasNoLeader
        expr: |
          election:conch_election_has_leader:max == 0
          or last_over_time(election:conch_election_has_leader:max[1d]) unless election:conch_election_has_leader:max
            unless last_over_time(election:conch_election_removed:max[1d]) == 1
            unless on (job, namespace, kubernetes_namespace, app, cell) conch_election_metrics_truncated == 1
            and ignoring (name) cell:conch_raft_has_leader:max == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Election {{ $labels.name }} has no leader: check its candidates and their health checks. If it is retired, remove it with conch elections rm."

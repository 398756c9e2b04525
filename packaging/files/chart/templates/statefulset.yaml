{{- $name := include "conch.name" . -}}
{{- $zones := .Values.zones | default dict -}}
{{- $single := eq (int .Values.replicas) 1 -}}
{{- $scheme := "" -}}
{{- if include "conch.usesTLS" . }}{{ $scheme = ", scheme: HTTPS" }}{{ end -}}
{{- $metrics := include "conch.servesMetrics" . -}}
{{- /* The pod of a restore can read the backups. Several pods could not share their volume. */ -}}
{{- $backup := and .Values.maintenance $single .Values.backup | default dict -}}
{{- if and $zones.leader (not $zones.enabled) }}{{ fail "zones.leader requires zones.enabled=true" }}{{ end -}}
{{- include "conch.rejectOpenCluster" . -}}
{{- include "conch.rejectRename" . -}}
{{- include "conch.rejectScalingToOne" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  {{- with .Values.minReadySeconds }}
  minReadySeconds: {{ int . }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        {{- include "conch.podLabels" (list . "server") | nindent 8 }}
      {{- $scrape := and $metrics (dict "prometheus.io/scrape" true "prometheus.io/port" 7854) | default dict }}
      {{- if or $scrape .Values.podAnnotations }}
      annotations:
        {{- include "conch.strings" (list $scrape .Values.podAnnotations) | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}{{ if ($backup.serviceAccount).create }}-backup{{ end }}
      terminationGracePeriodSeconds: {{ if .Values.maintenance }}1{{ else }}30{{ end }}
      {{- include "conch.podSpec" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
        {{- if $zones.enabled }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: {{ $name }}}
        {{- end }}
      containers:
        - name: {{ $name }}
          {{- include "conch.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          args: [snapshot, verify, "-"] # waits for input forever; the image has no sleep
          stdin: true
          {{- else }}
          args: [serve{{ if not $single }}, --rejoin{{ end }}]
          {{- end }}
          env:
            {{- $s3Env := include "conch.s3Env" $backup | fromYamlArray }}
            {{- include "conch.env" (list $s3Env $backup.env (include "conch.nodeEnv" . | fromYamlArray) .Values.env) | nindent 12 }}
          ports:
            - {name: client, containerPort: 7654}
            - {name: nodes, containerPort: 7754}
            {{- if $metrics }}
            - {name: metrics, containerPort: 7854}
            {{- end }}
          # A pod becomes ready when its replicas of all cells have caught up, so rollouts and evictions wait for that.
          readinessProbe:
            httpGet: {path: /readyz, port: client{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
          {{- if not .Values.maintenance }}
          startupProbe: # reading a large state can take minutes
            httpGet: {path: /healthz, port: client{{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: client{{ $scheme }}}
            periodSeconds: 10
            failureThreshold: 6
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- $volumes := .Values.volumes | default list }}
            {{- with .Values.secretName }}
            {{- $items := list (dict "key" "secret" "path" "secret") }}
            {{- $volumes = append $volumes (dict "name" "cluster-secret" "secret" (dict "secretName" . "items" $items)) }}
            - {name: cluster-secret, mountPath: /etc/conch/cluster, readOnly: true}
            {{- end }}
            {{- with (.Values.tls).secretName }}
            {{- $volumes = append $volumes (dict "name" "node-certificate" "secret" (dict "secretName" .)) }}
            - {name: node-certificate, mountPath: /etc/conch/tls, readOnly: true}
            {{- end }}
            {{- if and $backup.every (not $backup.url) }}
            {{- $volumes = append $volumes (dict "name" "backup" "persistentVolumeClaim" (dict "claimName" (print $name "-backup"))) }}
            - {name: backup, mountPath: /backup, readOnly: true}
            {{- end }}
            {{- with $backup.caSecretName }}
            {{- $volumes = append $volumes (include "conch.s3CAVolume" . | fromYaml) }}
            - {name: s3-ca, mountPath: /etc/conch/s3, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- with $volumes }}
      volumes:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1 # Kubernetes adds apiVersion and kind, which Argo CD would report as a difference
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage }}}

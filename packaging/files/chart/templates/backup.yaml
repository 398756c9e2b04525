{{- /* conch.backupUsesURL is empty unless backup.secretName has a CONCH_URL instead of an access token. */ -}}
{{- define "conch.backupUsesURL" -}}
{{ if and .Values.secretName .Values.backup.secretName (not (.Values.tls).secretName) }}true{{ end }}
{{- end -}}

{{- /* conch.backupUsesClusterSecret is empty unless the cluster secret is the backup pod's credential. */ -}}
{{- define "conch.backupUsesClusterSecret" -}}
{{ if and .Values.secretName (not .Values.backup.secretName) }}true{{ end }}
{{- end -}}

{{- define "conch.backupEnv" -}}
{{- if include "conch.backupUsesURL" . -}}
- {name: CONCH_URL, valueFrom: {secretKeyRef: {name: {{ quote .Values.backup.secretName }}, key: url}}}
{{- else -}}
- {name: CONCH_ENDPOINTS, value: "{{ include "conch.name" . }}.{{ .Release.Namespace }}.svc:7654"}
{{- if include "conch.backupUsesClusterSecret" . }}
- {name: CONCH_SECRET_FILE, value: /etc/conch/cluster/secret}
{{- else if (.Values.tls).secretName }}
- {name: CONCH_CACERT, value: /etc/conch/tls/ca.crt}
{{- end }}
{{- if and .Values.secretName .Values.backup.secretName }}{{/* A URL takes precedence over ca.crt and the token, which may then be absent. */}}
- {name: CONCH_URL, valueFrom: {secretKeyRef: {name: {{ quote .Values.backup.secretName }}, key: url, optional: true}}}
{{- end }}
{{- if .Values.backup.secretName }}
- {name: CONCH_CREDENTIAL_FILE, value: /etc/conch/credential/token}
{{- end }}
{{- end }}
{{ include "conch.s3Env" .Values.backup }}
{{- end -}}

{{- /* The pod of a restore also uses the next two templates. Go still reads the public CAs from /etc/ssl/certs. */ -}}
{{- define "conch.s3Env" -}}
{{- if .caSecretName -}}
- {name: SSL_CERT_FILE, value: /etc/conch/s3/ca.crt}
{{- end -}}
{{- end -}}

{{- define "conch.s3CAVolume" -}}
{name: s3-ca, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
{{- end -}}

{{- if (.Values.backup).every -}}
{{- $backup := .Values.backup -}}
{{- $name := print (include "conch.name" .) "-backup" -}}
{{- $tls := (.Values.tls).secretName -}}
{{- if and (eq .Values.scheme "HTTPS") (not $tls) }}{{ fail "with TLS, backup.every requires tls.secretName" }}{{ end -}}
{{- $tokenSecret := and (not (include "conch.backupUsesURL" .)) $backup.secretName -}}
{{- $clusterSecret := and (include "conch.backupUsesClusterSecret" .) .Values.secretName -}}
{{- $caSecret := and (not $clusterSecret) $tls -}}
{{- if and $tokenSecret (not $tls) (not (toJson $backup.env | contains "CONCH_INSECURE")) -}}
  {{- fail "backup.secretName requires secretName or tls.secretName; for plain text, set CONCH_INSECURE=true in backup.env" -}}
{{- end -}}
# The pod keeps running between backups, so that it retries a failed backup, and kubectl exec can list and verify the files.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "backup") | nindent 2 }}
spec:
  replicas: {{ if .Values.maintenance }}0{{ else }}1{{ end }} # a restore needs the volume
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        {{- include "conch.podLabels" (list . "backup") | nindent 8 }}
      annotations:
        {{- include "conch.strings" (list .Values.podAnnotations) | nindent 8 }}
    spec:
      {{- /* Kubernetes keeps the previous account if an upgrade only removes this field. */}}
      serviceAccountName: {{ if ($backup.serviceAccount).create }}{{ $name }}{{ else }}default{{ end }}
      automountServiceAccountToken: false
      {{- include "conch.podSpec" . | nindent 6 }}
      containers:
        - name: backup
          {{- include "conch.container" . | nindent 10 }}
          args:
            - snapshot
            - save
            - {{ $backup.url | default "/backup" | quote }}
            - --all-cells
            - --every={{ $backup.every }}
            - --keep={{ $backup.keep | default 48 | int }}
          env:
            {{- include "conch.env" (list (include "conch.backupEnv" . | fromYamlArray) $backup.env) | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            {{- with (.Values.resources).limits }}
            limits: {{ toJson . }} # verifying a backup loads its data
            {{- end }}
          volumeMounts:
            {{- if not $backup.url }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- if $clusterSecret }}
            - {name: cluster-secret, mountPath: /etc/conch/cluster, readOnly: true}
            {{- end }}
            {{- if $caSecret }}
            - {name: ca, mountPath: /etc/conch/tls, readOnly: true}
            {{- end }}
            {{- if $tokenSecret }}
            - {name: credential, mountPath: /etc/conch/credential, readOnly: true}
            {{- end }}
            {{- if $backup.caSecretName }}
            - {name: s3-ca, mountPath: /etc/conch/s3, readOnly: true}
            {{- end }}
      volumes:
        {{- if not $backup.url }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ $name }}}}
        {{- end }}
        {{- with $clusterSecret }}
        - {name: cluster-secret, secret: {secretName: {{ quote . }}, items: [{key: secret, path: secret}]}}
        {{- end }}
        {{- with $caSecret }}
        - {name: ca, secret: {secretName: {{ quote . }}, {{ if $.Values.secretName }}optional: true, {{ end }}items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- with $tokenSecret }}
        - {name: credential, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- with $backup.caSecretName }}
        - {{ include "conch.s3CAVolume" . }}
        {{- end }}
{{- if not $backup.url }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "backup") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ $backup.storage | default "100Gi" }}}
{{- end }}
{{- end }}

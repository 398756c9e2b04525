{{- if (.Values.podMonitor).enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "conch.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "conch.strings" (list (include "conch.labels" (list . "server") | fromYaml) .Values.podMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {app: {{ include "conch.name" . }}}
  podTargetLabels: [app]
  podMetricsEndpoints:
    - port: metrics
{{- end }}

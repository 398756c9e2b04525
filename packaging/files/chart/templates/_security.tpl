{{- /* conch.usesTLS is empty unless the client port has TLS. The scheme HTTPS stands for certificates that are set through env. */ -}}
{{- define "conch.usesTLS" -}}
{{ if or .Values.secretName (.Values.tls).secretName (eq .Values.scheme "HTTPS") }}true{{ end }}
{{- end }}

{{- /* The chart cannot generate the secret: under helm template, each render would generate another, and lock a restarted pod out. */ -}}
{{- define "conch.rejectOpenCluster" -}}
{{- if not (or (include "conch.usesTLS" .) .Values.insecure) -}}
  {{- fail (print "set secretName, tls.secretName or insecure=true. For a new cluster, create its secret, and pass --set secretName=conch:\n\n"
    "  openssl rand -hex 32 | kubectl -n " .Release.Namespace " create secret generic conch --from-file secret=/dev/stdin\n\n"
    "To upgrade a cluster that runs without TLS, pass --set insecure=true.") -}}
{{- end -}}
{{- end }}

{{- /* conch.servesMetrics is empty unless the nodes open the metrics port, which needs no credential. */ -}}
{{- define "conch.servesMetrics" -}}
{{- $enabled := (.Values.metrics).enabled -}}
{{- $monitored := (.Values.podMonitor).enabled -}}
{{- if kindIs "invalid" $enabled }}{{ $enabled = or $monitored .Values.insecure }}{{ end -}}
{{- if and $monitored (not $enabled) }}{{ fail "podMonitor.enabled requires metrics.enabled=true" }}{{ end -}}
{{ if $enabled }}true{{ end }}
{{- end }}

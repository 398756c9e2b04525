{{- /*
After helm upgrade --reuse-values, the values that the installed chart did not have are absent. The templates therefore read nested
values as in (.Values.tls).secretName, and repeat their defaults.
*/ -}}

{{- define "conch.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* The next three templates take the root context and a component. Selectors use only the label app, and cannot be changed. */ -}}
{{- define "conch.labels" -}}
{{- $root := first . -}}
app: {{ include "conch.name" $root }}{{ if ne (last .) "server" }}-{{ last . }}{{ end }}
app.kubernetes.io/name: {{ $root.Chart.Name }}
app.kubernetes.io/instance: {{ $root.Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "conch.metadata" -}}
namespace: {{ quote (first .).Release.Namespace }}
labels:
  {{- include "conch.labels" . | nindent 2 }}
{{- end }}

{{- define "conch.podLabels" -}}
{{- $custom := omit ((first .).Values.podLabels | default dict) "app" -}}
{{ include "conch.strings" (list (include "conch.labels" . | fromYaml) $custom) }}
{{- end }}

{{- /* conch.string formats a scalar. Numbers from a values file are floats, which toString would print as 1e+06. */ -}}
{{- define "conch.string" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{- /* conch.strings merges a list of maps, of which later ones win. It drops nulls, and turns other values into strings. */ -}}
{{- define "conch.strings" -}}
{{- $merged := dict -}}
{{- range . }}{{ range $key, $value := . -}}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $merged $key (include "conch.string" $value) }}{{ end -}}
{{- end }}{{ end -}}
{{ toYaml $merged }}
{{- end }}

{{- /* conch.podSpec has the fields that all pods share. */ -}}
{{- define "conch.podSpec" -}}
{{- $security := dict "runAsNonRoot" true "runAsUser" 65532 "fsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- range $field, $value := .Values.podSecurityContext -}}
  {{- $_ := set $security $field $value -}}
  {{- if has $value (list "" nil) }}{{ $_ := unset $security $field }}{{ end -}}
{{- end -}}
enableServiceLinks: false # a Service named conch would set CONCH_PORT and others
securityContext:
  {{- toYaml $security | nindent 2 }}
{{- range $field := list "imagePullSecrets" "tolerations" "priorityClassName" }}
{{- with index $.Values $field }}
{{ toYaml (dict $field .) }}
{{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- include "conch.strings" (list .) | nindent 2 }}
{{- end }}
{{- end }}

{{- define "conch.container" -}}
image: {{ .Values.image }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /*
conch.env takes lists of variables, of which later ones replace earlier ones. A variable can only refer to those before it, so a
replacement goes to the end, unless the chart's own variables refer to it.
*/ -}}
{{- define "conch.env" -}}
{{- $names := list -}}
{{- $variables := dict -}}
{{- range . }}{{ range . | default list -}}
  {{- if not (has .name (list "CONCH_NAME" "NAMESPACE")) }}{{ $names = without $names .name }}{{ end -}}
  {{- $names = append $names .name | uniq -}}
  {{- $_ := set $variables .name . -}}
{{- end }}{{ end -}}
{{- $env := list -}}
{{- range $names }}{{ $env = append $env (get $variables .) }}{{ end -}}
{{ toYaml $env }}
{{- end }}

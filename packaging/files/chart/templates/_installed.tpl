{{- /* These templates look at the installed release. They find nothing under helm template. */ -}}

{{- define "conch.installedReplicas" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "conch.name" .) | dig "spec" "replicas" "" }}
{{- end }}

{{- /* conch.variable takes a StatefulSet, which may be empty, and a name. It returns the value of that environment variable. */ -}}
{{- define "conch.variable" -}}
{{- range dig "spec" "template" "spec" "containers" list (first .) -}}
  {{- range .env }}{{ if eq .name (last $) }}{{ .value }}{{ end }}{{ end -}}
{{- end -}}
{{- end }}

{{- /*
conch.peerDomain follows a pod's name in its peer address. A new cluster with tls.secretName gets the name that certificates usually
have. An installed cluster keeps its addresses.
*/ -}}
{{- define "conch.peerDomain" -}}
{{- $name := include "conch.name" . -}}
{{- $qualified := (.Values.tls).secretName -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $qualified = include "conch.variable" (list . "CONCH_ADVERTISE_PEER") | hasSuffix ".svc:7754" -}}
{{- end -}}
{{ $name }}-nodes{{ if $qualified }}.$(NAMESPACE).svc{{ end }}
{{- end }}

{{- define "conch.rejectRename" -}}
{{- if and .Release.IsUpgrade (not (include "conch.installedReplicas" .)) -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- $sameRelease := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name -}}
    {{- $sameChart := eq (dig "labels" "app.kubernetes.io/name" $.Chart.Name .metadata) $.Chart.Name -}}
    {{- if and $sameRelease $sameChart (include "conch.variable" (list . "CONCH_STATEFULSET")) -}}
      {{- fail (print "cannot rename the StatefulSet " .metadata.name ": the new cluster would be empty, and its fencing tokens "
        "would start at 1; set fullnameOverride=" .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* The last pod would restart while the other nodes leave, and they cannot leave without it. */ -}}
{{- define "conch.rejectScalingToOne" -}}
{{- if and (eq (int .Values.replicas) 1) (ne (include "conch.installedReplicas" .) "1") -}}
  {{- $claim := printf "data-%s-1" (include "conch.name" .) -}}
  {{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim -}}
    {{- fail (print "cannot scale down to one replica: the claim " $claim " belongs to a larger cluster, which could lose its quorum; "
      "restore a backup into one replica instead (docs/kubernetes.md)") -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* The account does not depend on backup.every, because a restore needs it too. */ -}}
{{- $account := (.Values.backup).serviceAccount | default dict -}}
{{- if $account.create -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "conch.name" . }}-backup
  {{- include "conch.metadata" (list . "backup") | nindent 2 }}
  {{- with $account.annotations }}
  annotations:
    {{- include "conch.strings" (list .) | nindent 4 }}
  {{- end }}
{{- else if $account.annotations -}}
  {{- fail "backup.serviceAccount.annotations requires backup.serviceAccount.create=true" -}}
{{- end }}

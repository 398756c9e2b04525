{{- define "conch.nodeEnv" -}}
{{- $name := include "conch.name" . -}}
{{- $domain := include "conch.peerDomain" . -}}
- name: CONCH_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- name: NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
- {name: CONCH_STATEFULSET, value: {{ $name }}}
- {name: CONCH_DATA_DIR, value: /data/node}
- {name: CONCH_LISTEN_CLIENT, value: "0.0.0.0:7654"}
- {name: CONCH_LISTEN_PEER, value: "0.0.0.0:7754"}
{{- if include "conch.servesMetrics" . }}
- {name: CONCH_LISTEN_METRICS, value: "0.0.0.0:7854"}
{{- end }}
- {name: CONCH_ADVERTISE_CLIENT, value: "$(CONCH_NAME).{{ $name }}-nodes.$(NAMESPACE).svc:7654"}
{{- /* The names of the Service, for GET and for the web UI. A certificate from the secret cannot have a wildcard in the middle. */}}
{{- $hosts := print $name "," $name ".$(NAMESPACE)," $name ".*.svc," $name ".*.svc.cluster.local" }}
{{- if .Values.secretName }}{{ $hosts = print $hosts "," $name ".$(NAMESPACE).svc," $name ".$(NAMESPACE).svc.cluster.local" }}{{ end }}
- {name: CONCH_ALLOW_HOST, value: {{ quote $hosts }}}
- {name: CONCH_HOSTS, value: "{{ $name }}.$(NAMESPACE).svc"} # for conch access
- {name: CONCH_ADVERTISE_PEER, value: "$(CONCH_NAME).{{ $domain }}:7754"}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}{{ $peers = append $peers (printf "%s-%d=%s-%d.%s:7754" $name . $name . $domain) }}{{ end }}
- {name: CONCH_INITIAL_CLUSTER, value: {{ join "," $peers | quote }}}
{{- if (.Values.zones | default dict).enabled }}
- name: CONCH_ZONE
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
{{- end }}
{{- with (.Values.zones | default dict).leader }}
- {name: CONCH_LEADER_ZONE, value: {{ quote . }}}
{{- end }}
{{- with .Values.quota }}
- {name: CONCH_QUOTA, value: {{ include "conch.string" . | quote }}}
{{- end }}
{{- if .Values.insecure }}
- {name: CONCH_INSECURE, value: "true"}
{{- end }}
{{- if .Values.secretName }}
- {name: CONCH_SECRET_FILE, value: /etc/conch/cluster/secret}
{{- end }}
{{- if (.Values.tls).secretName }}
- {name: CONCH_CERT, value: /etc/conch/tls/tls.crt}
- {name: CONCH_KEY, value: /etc/conch/tls/tls.key}
{{- if not .Values.secretName }}
- {name: CONCH_CACERT, value: /etc/conch/tls/ca.crt}
{{- end }}
{{- end }}
{{- if .Values.maintenance }}
- {name: CONCH_PEER, value: "$(CONCH_NAME).{{ $domain }}:7754"} # for conch snapshot restore
{{- end }}
{{- end }}

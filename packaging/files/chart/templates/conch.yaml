{{- $name := include "conch.name" . -}}
# Clients connect to {{ $name }}:7654.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
spec:
  selector: {app: {{ $name }}}
  ports:
    - {name: client, port: 7654}
---
# The names of the pods: nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: client, port: 7654}
    - {name: nodes, port: 7754}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
# A node that stops asks whether it is needed again: scaling down removes it from the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "conch.metadata" (list . "server") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}}

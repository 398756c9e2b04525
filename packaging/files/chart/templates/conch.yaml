{{- /* helm upgrade --reuse-values passes no zones if the release was installed without them. */ -}}
{{- $zones := .Values.zones | default dict -}}
{{- if and $zones.leader (not $zones.enabled) }}{{ fail "zones.leader requires zones.enabled=true" }}{{ end -}}
# {{ .Values.replicas }} nodes, each with a disk of its own.
# Clients connect to {{ .Release.Name }}:7654. Keep the port in a network that you trust, or give the nodes
# certificates (docs/security.md, "Enable TLS").
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: client, port: 7654}
---
# The names of the pods: nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {app: {{ .Release.Name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: client, port: 7654}
    - {name: nodes, port: 7754}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}}
---
# A node that stops asks whether it is needed again: scaling down removes it from the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ .Release.Name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7854"
    spec:
      serviceAccountName: {{ .Release.Name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false # a Service named conch would set CONCH_PORT and others
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ .Release.Name }}}
        {{- if $zones.enabled }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: {{ .Release.Name }}}
        {{- end }}
      containers:
        - name: {{ .Release.Name }}
          image: {{ .Values.image }}
          args: [serve, --rejoin]
          env:
            - name: CONCH_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: CONCH_STATEFULSET, value: {{ .Release.Name }}}
            - {name: CONCH_DATA_DIR, value: /data/node}
            - {name: CONCH_LISTEN_CLIENT, value: "0.0.0.0:7654"}
            - {name: CONCH_LISTEN_PEER, value: "0.0.0.0:7754"}
            - {name: CONCH_LISTEN_METRICS, value: "0.0.0.0:7854"} # needs no credential
            - {name: CONCH_ADVERTISE_CLIENT, value: "$(CONCH_NAME).{{ .Release.Name }}-nodes.$(NAMESPACE).svc:7654"}
            # The names of the Service {{ .Release.Name }}, for GET and for the page in a browser.
            - {name: CONCH_ALLOW_HOST, value: "{{ .Release.Name }},{{ .Release.Name }}.$(NAMESPACE),{{ .Release.Name }}.*.svc,{{ .Release.Name }}.*.svc.cluster.local"}
            - {name: CONCH_ADVERTISE_PEER, value: "$(CONCH_NAME).{{ .Release.Name }}-nodes:7754"}
            - name: CONCH_INITIAL_CLUSTER
              value: {{ range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}={{ $.Release.Name }}-{{ $i }}.{{ $.Release.Name }}-nodes:7754{{ end }}
            {{- if $zones.enabled }}
            - name: CONCH_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- with $zones.leader }}
            - {name: CONCH_LEADER_ZONE, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7654}
            - {name: nodes, containerPort: 7754}
            - {name: metrics, containerPort: 7854}
          startupProbe: # reading a large state can take minutes
            httpGet: {path: /healthz, port: client{{ if ne .Values.scheme "HTTP" }}, scheme: {{ .Values.scheme }}{{ end }}}
            periodSeconds: 2
            failureThreshold: 300
          # A pod becomes ready when its replicas of all cells have caught up, so rollouts and evictions wait for that.
          # Before you delete a pod yourself, run: conch members ok-to-stop POD (docs/operations.md, "On Kubernetes").
          readinessProbe:
            httpGet: {path: /readyz, port: client{{ if ne .Values.scheme "HTTP" }}, scheme: {{ .Values.scheme }}{{ end }}}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /healthz, port: client{{ if ne .Values.scheme "HTTP" }}, scheme: {{ .Values.scheme }}{{ end }}}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- with .Values.volumes }}
      volumes:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage }}}

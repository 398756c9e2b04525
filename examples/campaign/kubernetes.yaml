# This manifest runs three members of the service.
# It needs the Secret conch-app of docs/kubernetes.md, "Give pods access".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: campaign
spec:
  replicas: 3
  selector:
    matchLabels: {app: campaign}
  template:
    metadata:
      labels: {app: campaign}
    spec:
      automountServiceAccountToken: false # the election needs nothing of Kubernetes
      enableServiceLinks: false # the Service conch would set CONCH_PORT and others
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: campaign}
      containers:
        - name: campaign
          image: campaign
          # On SIGTERM the primary resigns. The TTL counts only when its machine dies.
          args: [serve, "--name=$(POD_NAME)", "--listen=[$(POD_IP)]:8080", --ttl=10s]
          env:
            - name: CONCH_URL
              valueFrom:
                secretKeyRef: {name: conch-app, key: url}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe: # standbys are ready, too: otherwise a rolling update would wait for ever
            httpGet: {path: /healthz, port: http}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
---
# POST /number reaches any member, which passes it on to the primary.
apiVersion: v1
kind: Service
metadata:
  name: campaign
spec:
  selector: {app: campaign}
  ports:
    - {name: http, port: 80, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: campaign
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: campaign}

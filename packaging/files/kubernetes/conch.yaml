# kubectl apply -f conch.yaml, or install the Helm chart, of which this is the result.
# 3 nodes, each with a disk of its own.
# Clients connect to conch:7654. Keep the port in a network that you trust, or give the nodes
# certificates (docs/security.md, "Enable TLS").
apiVersion: v1
kind: Service
metadata:
  name: conch
  labels: {app: conch}
spec:
  selector: {app: conch}
  ports:
    - {name: client, port: 7654}
---
# The names of the pods: nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: conch-nodes
  labels: {app: conch}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: conch}
  ports:
    - {name: client, port: 7654}
    - {name: nodes, port: 7754}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: conch
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: conch}
---
# A node that stops asks whether it is needed again: scaling down removes it from the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: conch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: conch
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [conch], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: conch
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: conch}
subjects:
  - {kind: ServiceAccount, name: conch}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: conch
spec:
  serviceName: conch-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: conch}
  template:
    metadata:
      labels: {app: conch}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7854"
    spec:
      serviceAccountName: conch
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
            matchLabels: {app: conch}
      containers:
        - name: conch
          image: conch
          args: [serve, --rejoin]
          env:
            - name: CONCH_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: CONCH_STATEFULSET, value: conch}
            - {name: CONCH_DATA_DIR, value: /data/node}
            - {name: CONCH_LISTEN_CLIENT, value: "0.0.0.0:7654"}
            - {name: CONCH_LISTEN_PEER, value: "0.0.0.0:7754"}
            - {name: CONCH_LISTEN_METRICS, value: "0.0.0.0:7854"} # needs no credential
            - {name: CONCH_ADVERTISE_CLIENT, value: "$(CONCH_NAME).conch-nodes.$(NAMESPACE).svc:7654"}
            # The names of the Service conch, for GET and for the page in a browser.
            - {name: CONCH_ALLOW_HOST, value: "conch,conch.$(NAMESPACE),conch.*.svc,conch.*.svc.cluster.local"}
            - {name: CONCH_ADVERTISE_PEER, value: "$(CONCH_NAME).conch-nodes:7754"}
            - name: CONCH_INITIAL_CLUSTER
              value: conch-0=conch-0.conch-nodes:7754,conch-1=conch-1.conch-nodes:7754,conch-2=conch-2.conch-nodes:7754
          ports:
            - {name: client, containerPort: 7654}
            - {name: nodes, containerPort: 7754}
            - {name: metrics, containerPort: 7854}
          startupProbe: # reading a large state can take minutes
            httpGet: {path: /healthz, port: client}
            periodSeconds: 2
            failureThreshold: 300
          # A pod becomes ready when its replicas of all cells have caught up, so rollouts and evictions wait for that.
          # Before you delete a pod yourself, run: conch members ok-to-stop POD (docs/operations.md, "On Kubernetes").
          readinessProbe:
            httpGet: {path: /readyz, port: client}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /healthz, port: client}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 5376Mi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}

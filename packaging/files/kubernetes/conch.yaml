# This is the output of the Helm chart with secretName=conch; see docs/kubernetes.md. Create that Secret first:
#   openssl rand -hex 32 | kubectl create secret generic conch --from-file secret=/dev/stdin
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: conch
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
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
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: conch
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [conch], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: conch
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: conch}
subjects:
  - {kind: ServiceAccount, name: conch}
---
# Clients connect to conch:7654.
apiVersion: v1
kind: Service
metadata:
  name: conch
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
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
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: conch}
  ports:
    - {name: client, port: 7654}
    - {name: nodes, port: 7754}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: conch
  labels:
    app: conch
    app.kubernetes.io/name: conch
    app.kubernetes.io/instance: conch
    app.kubernetes.io/component: server
spec:
  serviceName: conch-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: conch}
  template:
    metadata:
      labels:
        app: conch
        app.kubernetes.io/component: server
        app.kubernetes.io/instance: conch
        app.kubernetes.io/name: conch
    spec:
      serviceAccountName: conch
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false # a Service named conch would set CONCH_PORT and others
      securityContext:
        fsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: conch}
      containers:
        - name: conch
          image: conch
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args: [serve, --rejoin]
          env:
            - name: CONCH_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: CONCH_STATEFULSET
              value: conch
            - name: CONCH_DATA_DIR
              value: /data/node
            - name: CONCH_LISTEN_CLIENT
              value: 0.0.0.0:7654
            - name: CONCH_LISTEN_PEER
              value: 0.0.0.0:7754
            - name: CONCH_ADVERTISE_CLIENT
              value: $(CONCH_NAME).conch-nodes.$(NAMESPACE).svc:7654
            - name: CONCH_ALLOW_HOST
              value: conch,conch.$(NAMESPACE),conch.*.svc,conch.*.svc.cluster.local,conch.$(NAMESPACE).svc,conch.$(NAMESPACE).svc.cluster.local
            - name: CONCH_HOSTS
              value: conch.$(NAMESPACE).svc
            - name: CONCH_ADVERTISE_PEER
              value: $(CONCH_NAME).conch-nodes:7754
            - name: CONCH_INITIAL_CLUSTER
              value: conch-0=conch-0.conch-nodes:7754,conch-1=conch-1.conch-nodes:7754,conch-2=conch-2.conch-nodes:7754
            - name: CONCH_SECRET_FILE
              value: /etc/conch/cluster/secret
          ports:
            - {name: client, containerPort: 7654}
            - {name: nodes, containerPort: 7754}
          # A pod becomes ready when its replicas of all cells have caught up, so rollouts and evictions wait for that.
          readinessProbe:
            httpGet: {path: /readyz, port: client, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 3
          startupProbe: # reading a large state can take minutes
            httpGet: {path: /healthz, port: client, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: client, scheme: HTTPS}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 5376Mi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cluster-secret, mountPath: /etc/conch/cluster, readOnly: true}
      volumes:
        - name: cluster-secret
          secret:
            items:
            - key: secret
              path: secret
            secretName: conch
  volumeClaimTemplates:
    - apiVersion: v1 # Kubernetes adds apiVersion and kind, which Argo CD would report as a difference
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}

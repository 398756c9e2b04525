# docs/kubernetes.md explains how to install and operate Conch with this chart.

# The Conch image in your registry.
image: conch
# For a registry that needs a login, as in [{name: my-registry}].
imagePullSecrets: []
# The name of all objects. The default is the release name, so set this in a subchart. It cannot be changed later.
fullnameOverride: ""
# Number of nodes. Three tolerate one failure, and five tolerate two.
replicas: 3
# Pause between two pods of a rollout, in which a large fleet of clients reconnects. It works only on Kubernetes 1.34 and later.
minReadySeconds: 0

# One of secretName, tls.secretName and insecure is required.
# A Secret with the cluster secret under the key "secret", which enables TLS and authentication. Create it with:
#   openssl rand -hex 32 | kubectl create secret generic conch --from-file secret=/dev/stdin
secretName: ""
tls:
  # A Secret with your own tls.crt, tls.key and ca.crt. docs/certificates.md lists the names that the certificate needs.
  # Beside secretName, the certificate is only for browsers and other clients without a cluster key, and needs no ca.crt.
  secretName: ""
# Allows nodes without TLS or authentication. Every client that reaches such a node can read all data and break every lock.
insecure: false

# The volume of each node. An empty storageClass selects the default class.
storage: 20Gi
storageClass: ""
# The maximum data size of a new cluster; the default is 2GiB. Change it later with `conch settings --quota`.
quota: ""
# Set the memory limit to 2.5 times the quota plus 256 MiB.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 5376Mi}

zones:
  # Spread the pods evenly over topology.kubernetes.io/zone, and give each node the zone in its pod's label of that name.
  # Kubernetes 1.35 and later copy that label from the Kubernetes node. Without it, the pods are spread, but Conch has no zones.
  # Existing volumes stay in their zones.
  enabled: false
  # The zone to which Raft leadership returns. It requires enabled.
  leader: ""
# These values apply to the pods of the nodes and, except for affinity, to the backup pod.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Fields that replace those of the default, which has runAsUser and fsGroup 65532. The value "" removes a field.
podSecurityContext: {}

metrics:
  # Serve metrics on port 7854, without TLS or a credential, and give the pods the prometheus.io annotations.
  # The default is true only with podMonitor.enabled or insecure.
  enabled: null
# A PodMonitor for the Prometheus Operator, which scrapes port 7854.
podMonitor:
  enabled: false
  labels: {}

backup:
  # The interval, such as 1h, which enables scheduled backups.
  every: ""
  keep: 48
  # An s3://BUCKET/PREFIX/ for the backups. Without it, they go to a volume of the size in storage.
  url: ""
  storage: 100Gi
  # A Secret with the output of conch access under the key "url", or with only tls.secretName, an access token under the key "token".
  # Without it, the backup pod uses the cluster secret. It is required if the cluster has authentication, but no secretName.
  secretName: ""
  # Environment variables, such as the credentials for S3.
  env: []
  # A service account for the backup pod and the pod of a restore. For a release named conch, its name is conch-backup.
  serviceAccount:
    create: false
    # For a role on EKS, set eks.amazonaws.com/role-arn. EKS Pod Identity needs no annotation.
    annotations: {}
  # A Secret with the private CA of the S3 store under the key "ca.crt".
  caSecretName: ""

# New pods start no node, so that `kubectl exec` can restore or recover their data directories.
maintenance: false

# Settings from `conch serve --help`, as environment variables. They replace the chart's variables of the same name.
env: []
volumes: []
volumeMounts: []
# The scheme of the probes. Set it to HTTPS if you enable TLS through env.
scheme: HTTP

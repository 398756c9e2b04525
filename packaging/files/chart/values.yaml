# The Conch image in your registry.
image: conch
# For a registry that needs a login, as in [{name: my-registry}].
imagePullSecrets: []
# Number of nodes. Three tolerate one failure, and five tolerate two.
replicas: 3
zones:
  # Spread the pods evenly over topology.kubernetes.io/zone, and give each node the zone in its pod's label of that name.
  # Kubernetes 1.35 and later copy that label from the Kubernetes node. Without it, the pods are spread, but Conch has no zones.
  # Existing volumes stay in their zones.
  enabled: false
  # The zone to which Raft leadership returns. It requires enabled.
  leader: ""
# The volume of each node. An empty storageClass selects the default class.
storage: 20Gi
storageClass: ""
# Set the memory limit to 2.5 times the storage quota plus 256 MiB.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 5376Mi}
# Extra settings from `conch serve --help`, as environment variables (name and value).
env: []
# For TLS: mount the certificates, and set scheme to HTTPS for the probes.
volumes: []
volumeMounts: []
scheme: HTTP

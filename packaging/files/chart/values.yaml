# Where you keep the image of the release.
image: conch
# For a registry that needs a login, as in [{name: my-registry}].
imagePullSecrets: []
# How many nodes. Three tolerate the loss of one, five the loss of two.
replicas: 3
# The disk of each node. Without a class, the default one of the cluster is used.
storage: 20Gi
storageClass: ""
# 2.5 times the quota of the state and 256 MiB more.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 5376Mi}
# Further settings of `conch serve --help`, as names and values of environment variables.
env: []
# With certificates: the volumes that have them, and HTTPS, by which the nodes are then probed.
volumes: []
volumeMounts: []
scheme: HTTP

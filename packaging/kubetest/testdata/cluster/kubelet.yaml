apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDNS: ["@ADDRESS@"]
clusterDomain: cluster.local
resolvConf: ""
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
healthzPort: 0
syncFrequency: 10s
# The remaining settings leave the machine as it is.
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: @OPEN_FILES@
makeIPTablesUtilChains: false
failCgroupV1: false
failSwapOn: false
volumePluginDir: /run/flex
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}

---
apiVersion: v1
kind: PersistentVolume
metadata: {name: "@NAME@"}
spec:
  storageClassName: local
  capacity: {storage: 1Ti}
  accessModes: [ReadWriteOnce]
  local: {path: "@DIR@/volumes/@NAME@"}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["@NODE@"]}]}]

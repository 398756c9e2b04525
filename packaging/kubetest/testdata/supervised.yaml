# The first process of this pod is conch supervise. Its program holds the lock app/primary for longer than the test lasts.
apiVersion: v1
kind: Pod
metadata:
  name: NAME
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false # the Service conch would set CONCH_PORT and others
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: app
      image: supervised
      envFrom: [{secretRef: {name: app}}]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
        readOnlyRootFilesystem: true

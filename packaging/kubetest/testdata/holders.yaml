apiVersion: v1
kind: Pod
metadata:
  name: holders
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  nodeName: NODE
  serviceAccountName: app
  automountServiceAccountToken: false
  enableServiceLinks: false # the Service conch would set CONCH_PORT and others
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: holders
      image: app
      command: [sh, /app/holders.sh]
      envFrom: [{secretRef: {name: holders}}]
      volumeMounts:
        - {name: conch, mountPath: /var/run/secrets/conch, readOnly: true}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
  volumes:
    - name: conch
      projected:
        sources:
          - serviceAccountToken: {audience: conch, path: token}
          - secret: {name: client-files, optional: true}

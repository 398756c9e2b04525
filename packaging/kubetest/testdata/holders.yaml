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
      env:
        - {name: CONCH_ENDPOINTS, value: "conch:7654"}
        - {name: CONCH_CACERT, value: /var/run/secrets/conch/ca.crt}
        - {name: CONCH_CREDENTIAL_FILE, value: /var/run/secrets/conch/token}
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
          - configMap: {name: conch-ca}

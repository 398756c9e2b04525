# This manifest runs a command under a lock. If the lock is lost, the command is stopped, and Kubernetes retries the Job.
# It needs the setup of docs/kubernetes.md, "Authenticate pods". For a cluster without TLS and authentication, remove
# serviceAccountName, the volume conch, CONCH_CACERT and CONCH_CREDENTIAL_FILE.
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
spec:
  template:
    spec:
      restartPolicy: Never
      serviceAccountName: app
      automountServiceAccountToken: false
      enableServiceLinks: false # the Service conch would set CONCH_PORT and others
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: migrate
          # Your application's image, with: COPY --from=conch:VERSION /usr/bin/conch /usr/bin/conch
          image: app
          command: [conch, lock, app/migrate, --, /app/migrate]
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

# This manifest runs a command under a lock. If the lock is lost, the command is stopped, and Kubernetes retries the Job.
# It needs the Secret conch-app of docs/kubernetes.md, "Give pods access".
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
spec:
  template:
    spec:
      restartPolicy: Never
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
          # With this TTL, the command survives a Conch outage of a minute.
          command: [conch, lock, app/migrate, --ttl, 2m, --, /app/migrate]
          env:
            - name: CONCH_URL
              valueFrom:
                secretKeyRef: {name: conch-app, key: url}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}

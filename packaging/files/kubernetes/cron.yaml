# This manifest runs cron jobs on two replicas.
# It needs the Secret conch-app of docs/kubernetes.md, "Give pods access".
apiVersion: v1
kind: ConfigMap
metadata:
  name: cron
data:
  crontab: |
    CRON_TZ=Europe/Berlin
    # conch: app/cleanup --attempts 3 --at-most 10m
    30 2 * * *  /app/cleanup
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cron
spec:
  replicas: 2
  minReadySeconds: 30 # a pod whose credential is rejected exits before that, so the rollout stalls and the old pods stay
  selector:
    matchLabels: {app: cron}
  template:
    metadata:
      labels: {app: cron}
    spec:
      terminationGracePeriodSeconds: 660 # longer than the longest job, which a rollout lets finish
      automountServiceAccountToken: false
      enableServiceLinks: false # the Service conch would set CONCH_PORT and others
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: cron}
      containers:
        - name: cron
          # Your application's image, with /bin/sh and: COPY --from=conch:VERSION /usr/bin/conch /usr/bin/conch
          image: app
          command: [conch, cron, /etc/conch/crontab]
          env:
            - name: CONCH_URL
              valueFrom:
                secretKeyRef: {name: conch-app, key: url}
            - {name: XDG_CACHE_HOME, value: /var/cache/cron} # outlasts a restart, so that a crash loop sends one mail
          volumeMounts: # without subPath, so that an edit of the ConfigMap reaches the running pods
            - {name: crontab, mountPath: /etc/conch, readOnly: true}
            - {name: cache, mountPath: /var/cache/cron}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      volumes:
        - name: crontab
          configMap: {name: cron}
        - name: cache
          emptyDir: {}

# This manifest trusts the tokens of Kubernetes service accounts, and grants a role. It needs the Secret conch of docs/kubernetes.md,
# "Install". The commands can be repeated, so run the Job again after each change. Removing a command revokes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: conch-setup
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
      # The image has no shell, so each command is a container. Init containers run in order.
      initContainers:
        - name: issuer
          image: conch
          # The URL is the issuer in: kubectl get --raw /.well-known/openid-configuration
          args: [auth, issuer, add, k8s, --url, "https://kubernetes.default.svc.cluster.local", --keys-cacert, /etc/kubernetes/ca.crt]
          env: &environment
            - {name: CONCH_ENDPOINTS, value: "conch:7654"}
            - {name: CONCH_SECRET_FILE, value: /etc/conch/cluster/secret}
            - {name: CONCH_TIMEOUT, value: 2m} # the nodes may still be starting
          volumeMounts: &mounts
            - {name: cluster-secret, mountPath: /etc/conch/cluster, readOnly: true}
            - {name: kubernetes-ca, mountPath: /etc/kubernetes, readOnly: true}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      containers:
        - name: grant
          image: conch
          args: [auth, grant, add, client, k8s/locks/app, --under, app]
          env: *environment
          volumeMounts: *mounts
          securityContext: *restricted
      volumes:
        - {name: cluster-secret, secret: {secretName: conch}}
        - {name: kubernetes-ca, configMap: {name: kube-root-ca.crt}}

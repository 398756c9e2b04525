# TLS through env, without tls.secretName.
scheme: HTTPS
env:
  - {name: CONCH_CERT, value: /tls/tls.crt}
  - {name: CONCH_KEY, value: /tls/tls.key}
  - {name: CONCH_CACERT, value: /tls/ca.crt}
volumes: [{name: tls, secret: {secretName: conch-tls}}]
volumeMounts: [{name: tls, mountPath: /tls}]

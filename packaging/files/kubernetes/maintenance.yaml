# With this patch for conch.yaml, new pods start no node, so that kubectl exec can restore or recover their data directories.
#
#   kubectl patch statefulset conch --patch-file maintenance.yaml    # as maintenance=true in docs/kubernetes.md
#   kubectl rollout undo statefulset conch                           # as maintenance=false
spec:
  template:
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: conch
          args: [snapshot, verify, "-"] # waits for input forever; the image has no sleep
          stdin: true
          startupProbe: null
          livenessProbe: null
          env:
            - {name: CONCH_NAME} # keeps this variable before the next, which refers to it
            - {name: CONCH_PEER, value: "$(CONCH_NAME).conch-nodes:7754"}

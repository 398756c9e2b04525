nodeSelector: {pool: locks}
tolerations: [{key: dedicated, value: locks, effect: NoSchedule}]
priorityClassName: locks
zones: {enabled: true}

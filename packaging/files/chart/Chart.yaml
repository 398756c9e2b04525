apiVersion: v2
name: conch
description: Distributed locks and leader election
type: application
version: 1.9.0
appVersion: 1.9.0
home: https://github.com/conch-lock/conch

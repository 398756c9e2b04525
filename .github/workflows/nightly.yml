name: Nightly

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target:
          - suite NAME=clients
          - suite NAME=java
          - suite NAME=frameworks
          - suite NAME=rules
          - suite NAME=failover
          - suite NAME=bad-leader
          - suite NAME=bad-follower
          - suite NAME=commands
          - suite NAME=jobs
          - suite NAME=nodes
          - suite NAME=storage
          - suite NAME=cells
          - suite NAME=memory
          - suite NAME=upgrades
          - suite NAME=race
          - suite NAME=real-time
          - suite NAME=compat
          - suite NAME=third-party
          - suite NAME=sql
          - suite NAME=web-ui
          - suite NAME=packaging
          - suite NAME=containers
          - suite NAME=kubernetes
          - suite NAME=kubernetes-faults
          - suite NAME=kubernetes-upgrades
          - search NAME=seeds
          - search NAME=faults
          - search NAME=planted
    uses: ./.github/workflows/linux.yml
    with:
      command: make ${{ matrix.target }}

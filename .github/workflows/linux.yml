# Runs the gate, a suite or a search. Each of them installs its own programs.
name: Linux

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  # The container is privileged because the tests mount file systems and create namespaces. It has an init process that reaps the
  # orphans of killed commands.
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The tests build the newest release from the history.
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # These are the caches of the user who runs the tests; see .ci/tester.sh. An entry never changes, so each commit saves a new one.
      - uses: actions/cache@v5
        with:
          path: |
            /var/lib/conch-ci/home/.cache
            /var/lib/conch-ci/home/go/pkg/mod
            /var/lib/conch-ci/home/.m2/repository
          key: linux-${{ hashFiles('**/go.sum') }}-${{ github.sha }}-${{ inputs.command }}
          restore-keys: linux-${{ hashFiles('**/go.sum') }}-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ inputs.command }}

name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Changes run the CI tier, and nightly and manual runs the full tier. .ci/run installs Debian packages. The container is privileged
  # because the tests mount file systems and create namespaces, and it has an init process that reaps the orphans of killed commands.
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    env:
      TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || 'ci' }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The tests build the releases from the history.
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
          key: linux-${{ env.TIER }}-${{ hashFiles('**/go.sum') }}-${{ github.sha }}
          restore-keys: linux-${{ env.TIER }}-${{ hashFiles('**/go.sum') }}-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run "TIER=$TIER"

  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: make test

  windows:
    runs-on: windows-2022
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - run: go run ./cmd/conch version
      - run: go test ./sdk

  # The nightly run finds an advisory that appears without a commit. The job scans the modules that users import, copy or install from.
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true # The scan includes the standard library.
      - run: go install -modfile=tools/go.mod golang.org/x/vuln/cmd/govulncheck
      - run: govulncheck ./...
      - run: govulncheck -C sdk/gocron ./...
      - run: govulncheck -C examples ./...
      - run: govulncheck -C packaging ./...

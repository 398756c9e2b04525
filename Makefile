# make demo   runs a batch job under a lock, and kills the Raft leader meanwhile
# make test   sets up and runs the quick tests; it needs only Go
# make help   lists the other targets
#
# docs/development/testing.md describes the gate, the suites and the searches. testkit/runner lists their steps.

SHELL := /bin/bash
.DEFAULT_GOAL := build

BIN := bin
MODULES = $(patsubst %/go.mod,%,$(wildcard ./go.mod */go.mod */*/go.mod */*/*/go.mod))
TOOLS := $(CURDIR)/.cache/bin

# All targets use the same flags, so that each package is compiled once. Releases are built without them.
#   - The compiler and the linker collect garbage less often, which saves a fifth of their time.
#   - Debug information is left out, because the tests link some hundred binaries.
#   - go vet is a step of its own.
BUILD_FLAGS := "-toolexec=env GOGC=300" -gcflags=all=-dwarf=false -ldflags=-w -vet=off
USER_GOFLAGS := $(strip $(subst $(BUILD_FLAGS),,$(shell go env GOFLAGS)))
export GOFLAGS := $(BUILD_FLAGS) $(USER_GOFLAGS)
package release: GOFLAGS := $(USER_GOFLAGS)

.PHONY: help build examples test suite search vet vet-platforms check-fix staticcheck tidy check-tidy lint-other page-types npm-tools \
	compat-clients demo-binaries demo demo-cut example-batchjob example-campaign example-cronleader example-fencedwriter \
	example-backup example-shards example-terraform example-postgres example-fencedjob \
	chaos bench microbench pictures package release pin-sdk generate tzdata python-client node-client java-smoke java-client java-all clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-22s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/conch
	go build -o $(BIN)/conch ./cmd/conch

examples: build ## build the examples
	cd examples && go build -o ../$(BIN)/ ./batchjob ./campaign ./cronleader ./fencedwriter ./shards ./demo

# ---- tests --------------------------------------------------------------------

TIER := quick
STEPS :=
SEARCH :=
# For root: this user runs the tests that do not need root. The user must own the repository.
TEST_USER :=

test: ## run the quick tests; TIER=ci runs the steps of CI, STEPS=unit runs one step
	@go run ./testkit/runner -tier '$(TIER)' -steps '$(STEPS)' -user '$(TEST_USER)' $(if $(SEARCH),-search '$(SEARCH)' -for '$(FOR)')

suite: ## install what the suite NAME=clients needs, and run it; needs root
	@.ci/run TIER='$(or $(NAME),$(error NAME is missing: docs/development/testing.md lists the suites))'

search: FOR := 45m
search: ## look for new bugs with NAME=seeds, faults or planted, for FOR=45m; needs root
	@.ci/run SEARCH='$(or $(NAME),$(error NAME is missing: must be seeds, faults or planted))' FOR='$(FOR)'

# each-module runs a command in the given modules, and fails at the end if it failed in any.
each-module = @status=0; for module in $(1); do (cd $$module && $(2)) || { echo "failed in $$module"; status=1; }; done; exit $$status

vet: ## run go vet in every module
	$(call each-module,$(filter-out tools $(NO_VET),$(MODULES)),go vet ./...)

# go vet compiles every dependency, which is faster without optimizations.
NO_OPTIMIZATION := '-gcflags=all=-N -l -dwarf=false'
# These packages pause processes or signal process groups in their tests, which Windows cannot do.
UNIX_ONLY := -e /chaos -e '/cmd/conch/e2e$$' -e '/cmd/conch/cli$$'

vet-platforms: ## run go vet on the root module and its tests for macOS and Windows
	GOOS=darwin GOARCH=arm64 go vet $(NO_OPTIMIZATION) ./...
	export GOOS=windows GOARCH=amd64 && go vet $(NO_OPTIMIZATION) $$(go list ./... | grep -v $(UNIX_ONLY))

# Without stringsbuilder, because its changes read worse than +=.
check-fix: ## fail if go fix would change a module; go fix -stringsbuilder=false ./... makes the changes
	$(call each-module,$(filter-out tools,$(MODULES)),go fix -diff -stringsbuilder=false ./...)

staticcheck: ## run staticcheck on the root module and the examples
	go build -modfile=tools/go.mod -o $(TOOLS)/ honnef.co/go/tools/cmd/staticcheck
	$(call each-module,$(filter-out $(NO_STATICCHECK),. examples),GOGC=300 $(TOOLS)/staticcheck ./...)

tidy: ## run go mod tidy in every module; this repairs the other modules after an update of the root module
	$(call each-module,$(MODULES),go mod tidy)

check-tidy: ## check that make tidy changes nothing
	$(call each-module,$(MODULES),go mod tidy -diff)

lint-other: npm-tools ## lint the workflows, and the Python, JavaScript and shell files that tools/lint/exempt.txt does not list
	actionlint .github/workflows/*.yml
	go run ./testkit/lint
	python3 clients/python/bundle.py --check

page-types: npm-tools ## check the types of the web UI and the Node client, and that the client's generated files are current
	cd tools/page && npx --no-install tsc -p .
	node tools/page/build-client.mjs --check

# The options make Maven's short run cheaper. With CONCH, the tests start nodes of that binary.
java-smoke: ## build and lint the Java client, and run only its tests without timers
java-client: ## build, lint and test the Java client; needs JDK 25 and Maven 3.10
java-all: ## the same with its adapters
java-smoke: MAVEN_SELECTION := -pl client -Dtest=ClusterUrlTest,CodecTest,ConfigTest,DrpcTest
java-client: MAVEN_SELECTION := -pl client
java-smoke java-client java-all: build
	@command -v mvn >/dev/null || { echo "mvn is missing: install a JDK and Maven"; exit 1; }
	cd clients/java && CONCH=$(CURDIR)/$(BIN)/conch MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC $$MAVEN_OPTS" mvn -B -q verify \
		$(MAVEN_SELECTION)

npm-tools: tools/page/node_modules

compat-clients: chaos/compat/frontends/clients/node_modules examples/internal/sqltest/node_modules

%/node_modules: %/package-lock.json
	@command -v npm >/dev/null || { echo "npm is missing: install Node.js"; exit 1; }
	cd $* && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	@touch $@

# ---- examples -----------------------------------------------------------------

# The demos build only what they run: the other examples have large dependencies.
demo-binaries: build
	cd examples && go build -o ../$(BIN)/ ./batchjob ./demo

demo: demo-binaries ## run a batch job under a lock, and kill the Raft leader meanwhile
	$(BIN)/demo

demo-cut: demo-binaries ## run the batch job under conch lock, and cut off the lock holder
	$(BIN)/demo --cut

example-batchjob: examples ## three batch runners share one lock
	examples/batchjob/run $(BIN)

example-campaign: examples ## leader election: a primary with standbys, a handover and a failover
	$(BIN)/campaign show --conch $(BIN)/conch

example-cronleader: examples ## three cron workers share a schedule, and the active worker is killed
	$(BIN)/cronleader show --conch $(BIN)/conch
	$(BIN)/cronleader show --conch $(BIN)/conch --by locker

example-fencedwriter: examples ## a paused writer resumes after losing its lock, with and without fencing
	$(BIN)/fencedwriter race --conch $(BIN)/conch
	$(BIN)/fencedwriter race --conch $(BIN)/conch --fence writes
	$(BIN)/fencedwriter race --conch $(BIN)/conch --fence off

example-postgres: examples ## the paused writer, on a temporary PostgreSQL server
	$(BIN)/fencedwriter race --conch $(BIN)/conch --postgres

example-fencedjob: build ## PostgreSQL rejects the stale write of a program that knows nothing about Conch
	examples/fencedjob/run $(BIN)

example-backup: examples ## a nightly backup that runs on one of three machines
	examples/backup/run $(BIN)

example-shards: examples ## workers share the shards evenly; one joins, and one is killed
	examples/shards/run $(BIN)

example-terraform: examples ## state locking for two concurrent runs; needs OpenTofu or Terraform
	examples/terraform/run $(BIN)

# ---- longer runs --------------------------------------------------------------

# go run ./chaos lists the ways of breaking Conch; chaos/README.md explains them.
chaos: ## inject all kinds of faults for ten minutes; writes a report to reports/
	go run ./chaos all

package: ## dist/: archives, .deb and .rpm, container image, Helm chart, wheel, npm tarball and jars; FOR=this only for this system
	cd packaging && go run . -out ../dist -for '$(FOR)'

# SIGNING_KEY names the file of a private key of OpenPGP, and SIGNING_PASSPHRASE opens it.
release: ## dist/: all release artifacts; VERSION defaults to the current Git tag
	cd packaging && go run . -out ../dist -for '$(FOR)' -release -version '$(VERSION)'

# A commit works as a requirement before and after its release is tagged. The examples import sdk/gocron.
pin-sdk: ## make sdk/gocron require the SDK of the current commit
	$(call each-module,sdk/gocron examples,go mod edit -require=github.com/conch-lock/conch@v0.0.0-$$( \
		TZ=UTC git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=%cd-%h))

BENCH := -quick

bench: ## compare Conch with other systems; BENCH= runs every benchmark, over an hour
	cd bench && go run . $(BENCH)

microbench: ## run the Go benchmarks of all packages
	go test -run '^$$' -bench . -benchmem $$(go list ./... | grep -v -e /chaos -e /cmd/conch/e2e)

# ---- pictures -----------------------------------------------------------------

pictures: ## retake the screenshots of the web UI in docs/pictures; needs Chromium
	cd coordinator/webui/browser && PICTURES=$(CURDIR)/docs/pictures go test -count=1 -run TestPicturesForDocsStayWithinSizeLimit .

# ---- code that is written by tools -------------------------------------------

generate: ## the Go code of the protos, and the codec tables of the Python and Node clients; needs protoc (apt-get install protobuf-compiler)
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler"; exit 1; }
	go build -modfile=tools/go.mod -o $(TOOLS)/ google.golang.org/protobuf/cmd/protoc-gen-go \
		github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto storj.io/drpc/cmd/protoc-gen-go-drpc
	PATH="$(TOOLS):$$PATH" protoc -I api \
		--go_out=api --go_opt=paths=source_relative \
		--go-vtproto_out=api --go-vtproto_opt=paths=source_relative,features=marshal+unmarshal+size \
		--go-drpc_out=api --go-drpc_opt=paths=source_relative,protolib_marshalappend=false \
		--go-drpc_opt=protolib=github.com/planetscale/vtprotobuf/codec/drpc \
		conch.proto
	PATH="$(TOOLS):$$PATH" protoc -I frontend/etcd/queue --go_out=frontend/etcd/queue --go_opt=paths=source_relative queue.proto
	go run ./clients/schema
	$(MAKE) python-client node-client

tzdata: ## the embedded time zone rules from the newest tzdata on PyPI; TZDATA=tzdata==2026.6 selects a version
	dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
		python3 -m pip download --quiet --no-deps --only-binary :all: --dest "$$dir" '$(or $(TZDATA),tzdata)' && \
		go run ./cmd/conch/tzdata/update "$$dir"/tzdata-*.whl cmd/conch/tzdata

python-client: ## clients/python/conch.py from the modules in clients/python/src
	python3 clients/python/bundle.py

node-client: npm-tools ## clients/node/conch.mjs, conch.cjs and their types from the modules in clients/node/src
	node tools/page/build-client.mjs

clean: ## remove build outputs
	rm -rf $(BIN) dist .cache clients/java/target clients/java/*/target

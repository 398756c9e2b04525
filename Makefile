# make demo   sets up and runs the main job: a batch under a lock, the leader killed in the middle
# make test   sets up and runs all tests
# make help   lists the rest
#
# Needed: Go. With a C compiler the tests run under the race detector. Tests that
# need more (root to cut power and networks, PostgreSQL) say what is missing and are skipped;
# .ci/run installs it and does not let them be skipped.

SHELL := /bin/bash
.DEFAULT_GOAL := build

BIN := bin
# The simulation and the end-to-end tests have steps of their own; make full
# damages the log in every way there is.
UNIT = $$(go list ./... | grep -v -e /chaos -e /cmd/conch/e2e)
LOG := ./raftnode/wal
# These start no goroutines, so that there are no races to look for. The others run under the race detector.
PURE := ./record ./sessions ./locks ./elections ./rights ./coordinator/store ./coordinator/machine ./coordinator/cell ./coordinator/service ./coordinator/peers ./coordinator/watch ./coordinator/fleet ./bounds ./sdk/once
RACE := $(shell test "$$(go env CGO_ENABLED)" = 1 && command -v "$$(go env CC)" >/dev/null 2>&1 && echo -race)
# For the tests of a package on a machine that has much else to do.
TIMEOUT := 30m
# A module of its own is tested also when go vet complains of it.
module-test = cd $(1) && { go vet ./...; vetted=$$?; go test -count=1 -timeout $(TIMEOUT) $(2) && exit $$vetted; }
STATICCHECK = go tool -modfile=$(CURDIR)/tools/go.mod staticcheck

.PHONY: help build examples test check check-format check-vet check-static check-types unit unit-race unit-pure unit-long \
	simulation beside end-to-end page-types page-test examples-test \
	modules-test gocron-test etcdmodel-test etcdcompat-test zookeepercompat-test doorscompat-test packaging-test bench-test demo demo-cut example-batchjob example-campaign example-cronleader example-fencedwriter \
	example-backup example-shards example-terraform example-postgres full full-page full-unit full-cells full-beside \
	full-planted full-etcd full-kubernetes full-zookeeper full-doors full-chaos chaos bench microbench pictures package release installed generate clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-22s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/conch
	go build -o $(BIN)/conch ./cmd/conch

examples: build ## build the examples
	cd examples && go build -o ../$(BIN)/ ./batchjob ./campaign ./cronleader ./fencedwriter ./shards ./demo

# ---- tests --------------------------------------------------------------------

# steps makes all targets of a list, also after a failure, and reports on each.
define steps
	@log=$$(mktemp); trap 'rm -f "$$log"' EXIT; trap 'exit 130' INT TERM; \
	begin=$$SECONDS; report=; failed=; \
	for step in $(1); do \
		start=$$SECONDS; echo; echo "=== $$step"; \
		$(MAKE) -k --no-print-directory $$step 2>&1 | tee "$$log"; \
		if [ "$${PIPESTATUS[0]}" = 0 ]; then report+="  ok      $$step, $$((SECONDS-start)) s"$$'\n'; continue; fi; \
		failed+=" $$step"; \
		report+="  FAILED  $$step, $$((SECONDS-start)) s"$$'\n'"$$(awk -f tools/failures.awk "$$log")"$$'\n'; \
	done; \
	echo; printf %s "$$report"; \
	if [ -n "$$failed" ]; then echo "make $@: FAILED in$$failed; make -k$$failed runs it alone"; exit 1; fi; \
	echo "make $@: OK, everything passed in $$((SECONDS-begin)) s"
endef

# together makes two lists of targets in parallel, the second with a lower priority.
define together
	@log=$$(mktemp); nice $(MAKE) --no-print-directory $(2) >$$log 2>&1 & second=$$!; \
		$(MAKE) --no-print-directory $(1); ended=$$?; \
		wait $$second || ended=$$?; cat $$log; rm $$log; exit $$ended
endef

STEPS := check unit simulation beside bench-test page-test examples-test demo demo-cut

# The tests link some hundred programs, which need no information for debuggers. go vet is a step of its own, and without
# their paths all clones share what was compiled. Property tests have one seed here, and draw theirs in make full and go test.
test: export GOFLAGS := $(shell go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false -ldflags=-w -vet=off
test: export RAPID_SEED ?= 1
test: ## everything: checks, unit tests, simulation, end to end, examples, other modules, demos
	$(call steps,$(STEPS))

# What goes on after a failure is a target of its own: make -k runs all of them.
check: check-format check-vet check-static check-types ## gofmt, go vet, staticcheck, and the types of the JavaScript

check-format:
	@bad=$$(git ls-files -co --exclude-standard '*.go' | grep -v '\.pb\.go$$' | xargs gofmt -l); \
		if [ -n "$$bad" ]; then echo "gofmt would change:"; echo "$$bad"; exit 1; fi

check-vet:
	go vet ./...
	cd examples && go vet ./...

check-static:
	$(STATICCHECK) ./...
	cd examples && $(STATICCHECK) ./...

check-types:
	@if command -v npm >/dev/null; then $(MAKE) --no-print-directory page-types; \
		elif [ -n "$$REQUIRE_BROWSER" ]; then echo "npm is missing"; exit 1; \
		else echo "there is no npm: the types of the JavaScript are not checked"; fi

page-types: tools/page/node_modules ## the types of the JavaScript of the page and of clients/node; needs npm
	cd tools/page && npx --no-install tsc -p . && npx --no-install tsc -p ../../clients/node
	@cmp .cache/types/conch.d.mts clients/node/conch.d.mts || \
		{ echo "cp .cache/types/conch.d.mts clients/node/ brings the types up to date"; exit 1; }

tools/page/node_modules: tools/page/package-lock.json
	cd tools/page && npm ci --no-audit --no-fund --loglevel=error
	@touch $@

unit: unit-race unit-pure unit-long ## unit tests, golden scripts, fuzz corpora, import direction and purity

unit-race:
	@test -n "$(RACE)" || echo "there is no C compiler: the tests run without the race detector"
	go test $(RACE) -short -timeout $(TIMEOUT) $$(go list ./... | grep -v -e /chaos -e /cmd/conch/e2e -e /cmd/conch/cli -e /raftnode/wal | grep -vxF "$$(go list $(PURE))")

unit-pure:
	go test -timeout $(TIMEOUT) $(PURE)

unit-long: # the race detector makes these several times as long; make full has it
	go test -timeout $(TIMEOUT) ./cmd/conch/cli ./raftnode
	go test -short -timeout $(TIMEOUT) $(LOG)
	go test $(RACE) -short -timeout $(TIMEOUT) -run 'TestPrepared|TestLocked' $(LOG)

simulation: ## the short part of the simulations
	go test -timeout $(TIMEOUT) ./chaos/...

end-to-end: ## real processes: killed, stopped, cut from power
	go test -count=1 -v -parallel 3 -timeout $(TIMEOUT) ./cmd/conch/e2e

# The end-to-end tests leave the processors idle for most of their time.
beside: ## end-to-end and modules-test at the same time
	$(call together,end-to-end,modules-test)

examples-test: ## the tests of the examples, with SQLite and PostgreSQL
	cd examples && go test -count=1 -timeout $(TIMEOUT) ./...

page-test: ## the page in headless Chromium, against real nodes
	$(call module-test,coordinator/page/browser,-short .)

# Modules of their own keep what they need out of the main one: gocron, and a
# real etcd as the model of the keys.
modules-test: gocron-test etcdmodel-test etcdcompat-test zookeepercompat-test doorscompat-test packaging-test ## the tests of the modules beside: gocron's adapters, etcd as the model, clients of other systems, what is installed

gocron-test:
	$(call module-test,sdk/gocron,./...)

etcdmodel-test:
	$(call module-test,chaos/etcdmodel,./...)

etcdcompat-test:
	$(call module-test,chaos/etcdcompat,$$(go list ./... | grep -v /kubernetes))

zookeepercompat-test:
	$(call module-test,chaos/zookeepercompat,-short ./...)

doorscompat-test:
	$(call module-test,chaos/doorscompat,-short .)

packaging-test: # make installed builds a release and installs it
	$(call module-test,packaging,-short ./...)

bench-test: ## the tests of the benchmark, without its peers
	$(call module-test,bench,-short ./...)

# ---- examples -----------------------------------------------------------------

demo: examples ## the main job, with the leader killed in the middle
	$(BIN)/demo

demo-cut: examples ## the same under conch lock, with the holder's network cut
	$(BIN)/demo --cut

example-batchjob: examples ## three runners compete for an inbox of files on a cluster of their own
	examples/batchjob/run $(BIN)

example-campaign: examples ## a primary with standbys, a directed hand-over, and a client that follows
	$(BIN)/campaign show --conch $(BIN)/conch

example-cronleader: examples ## three cron workers, one schedule, the worker that runs it killed
	$(BIN)/cronleader show --conch $(BIN)/conch
	$(BIN)/cronleader show --conch $(BIN)/conch --by locker

example-fencedwriter: examples ## a paused writer wakes up late: with the fence, and without
	$(BIN)/fencedwriter race --conch $(BIN)/conch
	$(BIN)/fencedwriter race --conch $(BIN)/conch --fence off

example-postgres: examples ## the paused writer with a PostgreSQL server of its own
	$(BIN)/fencedwriter race --conch $(BIN)/conch --postgres

example-backup: examples ## a nightly backup that one of three machines makes
	examples/backup/run $(BIN)

example-shards: examples ## a pool of workers that take any free shard, one of them killed
	examples/shards/run $(BIN)

example-terraform: examples ## two runs of OpenTofu or Terraform at once; needs one of them
	examples/terraform/run $(BIN)

# ---- longer runs --------------------------------------------------------------

# go run ./chaos lists the ways of breaking Conch; chaos/README.md explains them.
CHAOS := 45m

full: ## what takes longer than make test, some 90 minutes: every planted bug, etcd's own tests, Kubernetes, the clients of all doors, then CHAOS=45m of faults of all kinds
	$(call steps,installed check-types full-page full-unit full-cells full-beside full-chaos)

full-page:
	cd coordinator/page/browser && go test -count=1 -timeout 30m .

full-unit:
	go test -count=1 -timeout 30m $(PURE)
	go test $(RACE) -count=1 -timeout 30m ./cmd/conch/cli ./coordinator ./raftnode

full-cells:
	go test -count=1 -timeout 30m ./chaos/fleetsim -seeds 20000
	go test -count=1 -timeout 20m ./cmd/conch/e2e -run TestLongCells -cells

full-beside: # the clients of other systems mostly wait
	$(call together,full-etcd full-kubernetes full-zookeeper full-doors,full-planted)

full-planted:
	go run ./chaos planted -first

full-etcd:
	cd chaos/etcdcompat && go run ./suites

full-kubernetes:
	cd chaos/etcdcompat && go test -count=1 -v -timeout 30m ./kubernetes

full-zookeeper:
	cd chaos/zookeepercompat && go test -count=1 -v -timeout 40m .

full-doors:
	cd chaos/doorscompat && { ! command -v npm >/dev/null || npm ci --silent --ignore-scripts --prefix clients; } && go test -count=1 -timeout 30m .

full-chaos:
	go run ./chaos all -for $(CHAOS)

chaos: ## ten minutes of faults of all kinds; the report is in reports/
	go run ./chaos all

package: ## dist/: archives, packages for Debian and Red Hat, and a container image; FOR=this only for this system
	cd packaging && go run . -out ../dist -for '$(FOR)'

# SIGNING_KEY names the file of a private key of OpenPGP, and SIGNING_PASSPHRASE opens it.
release: ## dist/: everything that the page of a release has; VERSION=1.0.0, or the tag of the clone
	cd packaging && go run . -out ../dist -for '$(FOR)' -release -version '$(VERSION)'

installed: ## a release, installed and run; every damage of a log
	cd packaging && go vet ./... && go test -count=1 -timeout 40m ./...
	go test -count=1 -timeout 20m $(LOG)

BENCH := -quick

bench: ## the comparison with peers; BENCH= runs all of it, some 45 minutes
	cd bench && go run . $(BENCH)

microbench: ## the benchmarks of the packages
	go test -run '^$$' -bench . -benchmem $(UNIT)

# ---- pictures -----------------------------------------------------------------

pictures: ## docs/pictures, the pictures of the page; needs Chromium
	cd coordinator/page/browser && PICTURES=$(CURDIR)/docs/pictures go test -count=1 -run TestPictures .

# ---- code that is written by tools -------------------------------------------

PLUGINS := $(CURDIR)/.cache/bin

generate: ## api/*.pb.go and etcd/queue/*.pb.go from their protos; needs protoc (apt-get install protobuf-compiler)
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler"; exit 1; }
	go build -modfile=tools/go.mod -o $(PLUGINS)/ google.golang.org/protobuf/cmd/protoc-gen-go \
		github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto storj.io/drpc/cmd/protoc-gen-go-drpc
	PATH="$(PLUGINS):$$PATH" protoc -I api \
		--go_out=api --go_opt=paths=source_relative \
		--go-vtproto_out=api --go-vtproto_opt=paths=source_relative,features=marshal+unmarshal+size \
		--go-drpc_out=api --go-drpc_opt=paths=source_relative,protolib=github.com/planetscale/vtprotobuf/codec/drpc \
		conch.proto
	PATH="$(PLUGINS):$$PATH" protoc -I etcd/queue --go_out=etcd/queue --go_opt=paths=source_relative queue.proto

clean: ## remove what was built
	rm -rf $(BIN) dist .cache

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/memory"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestMain runs the test binary as one of the benchmark's helper processes if it is started as such.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == roleFloor || os.Args[1] == roleHolder) {
		if err := runRole(context.Background(), os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	testenv.Reset()
	os.Exit(m.Run())
}

// smallOptions returns the options for a run of a few seconds.
func smallOptions(t *testing.T, args ...string) options {
	t.Helper()
	o, err := parseOptions(append([]string{
		"-quick", "-time", "100ms", "-sessions", "20", "-reconnect-clients", "20", "-data", t.TempDir(),
		"-cache", t.TempDir(), "-out", t.TempDir(),
	}, args...))
	if err != nil {
		t.Fatal(err)
	}
	o.warmUpWindow, o.maxWarmUp, o.skipsCachingWait = 50*time.Millisecond, time.Second, true
	o.cycleClients, o.waiters, o.observers, o.kvClients, o.sessionTTL = []int{1, 4}, []int{2}, 3, []int{4}, time.Second
	return o
}

// runComparison runs a comparison, checks that the data was removed, and returns the Markdown result.
func runComparison(ctx context.Context, t *testing.T, stages ...options) string {
	t.Helper()
	o := stages[0]
	if err := runStages(ctx, stages...); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(o.data)
	if err != nil || len(left) > 0 {
		t.Errorf("after the run, the data directory has the entries %v (read error %v), want no entries and no error", left, err)
	}
	text, err := os.ReadFile(filepath.Join(o.out, "results.md"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(o.out, "results.json")); err != nil {
		t.Error(err)
	}
	return string(text)
}

func TestBenchmarkOfInMemorySystemReportsResultsForItsWorkloads(t *testing.T) {
	o := smallOptions(t, "-rounds", "2")
	// This workload needs a process that can be killed.
	o.workloads = slices.DeleteFunc(o.workloads, func(k string) bool { return k == "crash" })
	o.systems, o.findSystem = []string{"memory"}, func(string) system.System { return &memory.System{} }
	text := runComparison(t.Context(), t, o)
	for _, want := range []string{
		"| work | measure | Memory | Memory, cheapest | Bare quorum commit | Bare echo |",
		"own lock, 1 client", "own lock, 4 clients", "one lock, 2 waiters", "8 clients per lock", "99 % by their usual client",
		"a lock that rests", "new leader, 3 observers", "keys, 4 clients, 256 bytes",
		"20 sessions idle, TTL 1s", "SIGKILL of the leader", "SIGSTOP of the leader", "256 bytes and fdatasync", "64 bytes over loopback",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the results lack %q", want)
		}
	}
	if strings.Contains(text, "failed") {
		t.Error(`the results contain "failed", want no failed workload`)
	}
	if t.Failed() {
		t.Log(text)
	}
}

// missingSystem is a system that is not installed.
type missingSystem struct{ memory.System }

func (*missingSystem) Prepare(context.Context, string) error {
	return &system.MissingError{What: "the thing", How: "get it"}
}

func TestResultsMentionUnavailableSystem(t *testing.T) {
	o := smallOptions(t, "-work", "cycles")
	o.systems = []string{"memory", "missing"}
	o.findSystem = func(name string) system.System {
		if name == "missing" {
			return &missingSystem{}
		}
		return &memory.System{}
	}
	if text := runComparison(t.Context(), t, o); !strings.Contains(text, "the thing is missing; to have it: get it") {
		t.Errorf("the results lack the note about the missing system:\n%s", text)
	}
	o.systems = []string{"missing"}
	if err := runStages(t.Context(), o); !strings.Contains(fmt.Sprint(err), "no system is here") {
		t.Errorf("a run with only a missing system returned %v, want an error with %q", err, "no system is here")
	}
}

// TestRunIsRejectedWhileAnotherRunLocksItsDirectories checks that a second run is rejected while the first is running, and succeeds
// afterwards.
func TestRunIsRejectedWhileAnotherRunLocksItsDirectories(t *testing.T) {
	o := smallOptions(t, "-work", "cycles")
	o.systems, o.findSystem = []string{"memory"}, func(string) system.System { return &memory.System{} }
	for _, dir := range []string{o.cache, o.out} {
		release, err := lockDirs(dir, dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := runStages(t.Context(), o); err == nil || !strings.Contains(err.Error(), "another run") {
			t.Errorf("a run with %s in use returned %v, want an error with %q", dir, err, "another run")
		}
		release()
	}
	if text := runComparison(t.Context(), t, o); !strings.Contains(text, "load average at the beginning of round 1: ") {
		t.Errorf("the results lack the load average of round 1:\n%s", text)
	}
}

// customLockSystem is the in-memory service with a replaceable Lock function.
type customLockSystem struct {
	memory.System
	lock func(name string) error
}

func (s *customLockSystem) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	f, err := s.System.Dial(ctx, endpoints, recipe, clients, ttl)
	if err == nil {
		for i := range f.Clients {
			f.Clients[i] = s
		}
	}
	return f, err
}

func (s *customLockSystem) Lock(_ context.Context, name string) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, s.lock(name)
}

// TestFailedWorkloadFailsTheRun checks that a failed workload makes the whole run return an error, and that the table
// still has everything that was measured before and after the failure.
func TestFailedWorkloadFailsTheRun(t *testing.T) {
	o := smallOptions(t, "-work", "cycles,handover,kv")
	o.systems, o.findSystem = []string{"memory"}, func(string) system.System {
		return &customLockSystem{lock: func(name string) error {
			if name == "contended" {
				return errors.New("not today")
			}
			return nil
		}}
	}
	err := runStages(t.Context(), o)
	if err == nil || !strings.Contains(err.Error(), "1 failed") {
		t.Errorf("a run with a failed workload returned %v, want an error with %q", err, "1 failed")
	}
	text, err := os.ReadFile(filepath.Join(o.out, "results.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"not today", "own lock, 4 clients", "Memory, cheapest"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the results lack %q:\n%s", want, text)
		}
	}
}

// TestMutualExclusionViolationAbortsTheRun checks that the run stops if a lock has several holders at once, because nothing else about
// such a system is worth measuring.
func TestMutualExclusionViolationAbortsTheRun(t *testing.T) {
	o := smallOptions(t, "-work", "handover,kv,cycles", "-rounds", "50", "-time", "1s")
	o.waiters = []int{16}
	o.systems, o.findSystem = []string{"memory"}, func(string) system.System {
		return &customLockSystem{lock: func(string) error { return nil }}
	}
	if err := runStages(t.Context(), o); !errors.Is(err, load.ErrHolders) {
		t.Errorf("a run in which a lock has several holders returned %v, want %v", err, load.ErrHolders)
	}
	text, err := os.ReadFile(filepath.Join(o.out, "results.md"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "cut short") {
		t.Errorf("the results do not say that the run was cut short:\n%s", text)
	}
	if strings.Contains(string(text), "keys,") {
		t.Errorf("the results include the kv workload, want the run to stop before that workload:\n%s", text)
	}
}

func TestRunPastItsDeadlineFailsAndIsReportedAsCutShort(t *testing.T) {
	o := smallOptions(t, "-work", "cycles", "-time", "1h")
	o.systems, o.findSystem = []string{"memory"}, func(string) system.System { return &memory.System{} }
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := runStages(ctx, o); err == nil {
		t.Error("a run that exceeded its time limit returned no error, want an error")
	}
	text, err := os.ReadFile(filepath.Join(o.out, "results.md"))
	if err != nil || !strings.Contains(string(text), "cut short") {
		t.Errorf("reading the results returned the error %v and this text, want no error and a text with %q:\n%s", err, "cut short", text)
	}
}

func TestBenchmarkOfConchServersReportsResultsForItsWorkloads(t *testing.T) {
	tier.Require(t, tier.Full, "runs nine workloads against real servers")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	text := runComparison(ctx, t,
		smallOptions(t, "-systems", "conch", "-work", "network,cycles,handover,kv,idle,memory,failover,reconnect,crash", "-time", "300ms"))
	for _, want := range []string{
		"until the exit", "CPU of the busiest server", "CPU of the leader",
		"own lock, 4 clients", "one lock, 2 waiters", "keys, 4 clients", "20 sessions idle", "held lock", "SIGKILL of the leader",
		"20 separate clients", "SIGKILL of a holder", "one-lock session", "lock-delay session",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the results lack %q", want)
		}
	}
	if strings.Contains(text, "failed") {
		t.Error(`the results contain "failed", want no failed workload`)
	}
	if t.Failed() {
		t.Log(text)
	}
}

func TestResultsHaveColumnsForEtcdAndZooKeeperAPIs(t *testing.T) {
	tier.Require(t, tier.Full, "runs four workloads against real servers")
	o := smallOptions(t, "-systems", "conch-etcd,conch-zookeeper", "-nodes", "1", "-work", "contention,api,watches,leases", "-time", "1s")
	o.warmUpWindow = o.maxWarmUp // a short window may pass without a completed cycle
	text := runComparison(t.Context(), t, o)
	for _, want := range []string{
		"| Conch, etcd client | Conch, ZooKeeper client |", "8 clients per lock", "etcd transaction",
		"ZooKeeper getData", "20 watches", "20 leases",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the results lack %q:\n%s", want, text)
		}
	}
}

// fakeBuild imitates a build of Conch, and records when the build is used.
type fakeBuild struct {
	memory.System
	name string
	used *[]string
}

func (b *fakeBuild) Recipes() []system.Recipe { return []system.Recipe{{Name: b.name}} }

func (b *fakeBuild) Start(ctx context.Context, dir string) (system.Cluster, error) {
	*b.used = append(*b.used, "start")
	return b.System.Start(ctx, dir)
}

func (b *fakeBuild) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	*b.used = append(*b.used, b.name)
	return b.System.Dial(ctx, endpoints, recipe, clients, ttl)
}

// TestComparedConchBuildsTakeTurnsToRunFirstInEachRound checks that each round starts new clusters, and that the builds take turns to go
// first.
func TestComparedConchBuildsTakeTurnsToRunFirstInEachRound(t *testing.T) {
	o := smallOptions(t, "-work", "cycles,idle", "-rounds", "2", "-time", "10ms")
	var used []string
	o.cycleClients, o.systems = []int{1, 4}, builds
	o.findSystem = func(name string) system.System { return &fakeBuild{name: name, used: &used} }
	text := runComparison(t.Context(), t, o)
	const first, second, idle = "start start conch other conch other conch other ",
		"start start other conch other conch other conch ", "start start start start"
	if want := strings.Fields(first + second + idle); !slices.Equal(used, want) {
		t.Errorf("the order of cluster starts and connections is %v, want %v", used, want)
	}
	for _, want := range []string{"own lock, 4 clients", "20 sessions idle", "round 2"} {
		if !strings.Contains(text, want) {
			t.Errorf("the results lack %q:\n%s", want, text)
		}
	}
}

// windowBuild is a build that logs which build each run of Lock calls goes to.
type windowBuild struct {
	fakeBuild
}

func (b *windowBuild) Dial(context.Context, []string, int, int, time.Duration) (*system.Fleet, error) {
	return &system.Fleet{Clients: []system.Client{b}, Close: func() {}}, nil
}

func (b *windowBuild) Lock(context.Context, string) (func(context.Context) error, error) {
	*b.used = slices.Compact(append(*b.used, b.name))
	return func(context.Context) error { return nil }, nil
}

func TestMeasurementWindowsAlternateBetweenBuilds(t *testing.T) {
	o := smallOptions(t, "-work", "cycles", "-windows", "10", "-time", "1ms")
	var used []string
	o.cycleClients, o.systems = []int{1}, builds
	o.findSystem = func(name string) system.System { return &windowBuild{fakeBuild{name: name, used: &used}} }
	text := runComparison(t.Context(), t, o)
	// After the warm-up, the windows run in the order AB BA AB BA, so there is one switch per window.
	if want := "start" + strings.Repeat(" conch other", 6) + " conch"; strings.Join(used, " ") != want {
		t.Errorf("the builds were used in the order %v, want %v", used, want)
	}
	if !strings.Contains(text, "× ±") {
		t.Errorf("the results lack %q, which marks a ratio with an error margin:\n%s", "× ±", text)
	}
}

func TestResultsOfAllStagesAppearInOneTable(t *testing.T) {
	first := smallOptions(t, "-work", "kv", "-time", "1ms")
	first.maxWarmUp = time.Millisecond
	first.systems, first.findSystem = []string{"memory"}, func(string) system.System { return &memory.System{} }
	second := first
	second.workloads = []string{"cycles"}
	text := runComparison(t.Context(), t, first, second)
	if !strings.Contains(text, "keys, 4 clients") || !strings.Contains(text, "own lock, 4 clients") {
		t.Errorf("the results do not contain both %q (first stage) and %q (second stage):\n%s",
			"keys, 4 clients", "own lock, 4 clients", text)
	}
}

func TestReportFlagSelectsPredefinedStages(t *testing.T) {
	args := []string{"-report", "-cache", t.TempDir(), "-sessions", "20", "-reconnect-clients", "20"}
	stages, err := parseStages(append(args, "-held", "1000"))
	if err != nil {
		t.Fatal(err)
	}
	if last := stages[len(stages)-1]; !slices.Equal(stages[0].workloads, []string{"network"}) || last.held != 1000 {
		t.Errorf("the first stage runs %v, and the last stage holds %d locks; want network and 1000", stages[0].workloads, last.held)
	}
	for _, stage := range stages {
		if stage.rounds < 5 {
			t.Errorf("the stage with %v has %d rounds, want at least 5", stage.workloads, stage.rounds)
		}
	}
	if _, err := parseStages(append(args, "-work", "cycles")); !strings.Contains(fmt.Sprint(err), "-work") {
		t.Errorf("-report with -work returned %v, want an error that names -work", err)
	}
}

func TestEtcdRunsAfterTheComparedConchBuildsInEachRound(t *testing.T) {
	o := smallOptions(t, "-work", "cycles", "-rounds", "2", "-time", "10ms")
	var used []string
	o.cycleClients, o.systems = []int{1}, append(slices.Clone(builds), "etcd")
	o.findSystem = func(name string) system.System { return &fakeBuild{name: name, used: &used} }
	runComparison(t.Context(), t, o)
	const first, second = "start start conch other conch other start etcd etcd ", "start start other conch other conch start etcd etcd"
	if want := strings.Fields(first + second); !slices.Equal(used, want) {
		t.Errorf("the order of cluster starts and connections is %v, want %v", used, want)
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	common := []string{"-cache", t.TempDir(), "-sessions", "20", "-reconnect-clients", "20"}
	if _, err := parseOptions(common); err != nil {
		t.Fatalf("valid options were rejected: %v", err)
	}
	for want, lines := range map[string][]string{
		"is none of":          {"-systems consul", "-work everything"},
		"must be more than 0": {"-rounds -1", "-time -1s", "-limit 0s", "-long-rounds -1", "-windows -1", "-reconnect-clients -1"},
		"is not a number":     {"-clients 1,0"},
		"-nodes must be":      {"-nodes 2"},
		"needs -nodes":        {"-nodes 1 -work failover"},
		"unexpected argument": {"extra"},
		"-data: ":             {"-data /no/such/folder"},
	} {
		for _, line := range lines {
			if _, err := parseOptions(slices.Concat(common, strings.Fields(line))); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("parseOptions(%q) returned %v, want an error with %q", line, err, want)
			}
		}
	}
}

func TestInMemoryDataDirectoryIsRejected(t *testing.T) {
	const shm = "/dev/shm"
	if inMemory, err := isInMemoryFS(shm); err != nil || !inMemory {
		t.Skipf("%s is not in memory here: %v", shm, err)
	}
	if _, err := parseOptions([]string{"-cache", t.TempDir(), "-data", shm}); !strings.Contains(fmt.Sprint(err), "is in memory") {
		t.Errorf("-data %s returned %v, want an error with %q", shm, err, "is in memory")
	}
}

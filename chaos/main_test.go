package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
	"github.com/conch-lock/conch/internal/testing/testcache"
)

func TestMain(m *testing.M) {
	testcache.Disable() // the commands under test run the go command
	m.Run()
}

// TestRun: a test that passes, one that is skipped, and one that is not there.
func TestRun(t *testing.T) {
	for name, want := range map[string]string{
		"TestCounted":       "",
		"TestSkipped":       "was not run",
		"TestThatIsNowhere": "was not run",
	} {
		var out bytes.Buffer
		done, err := test{pkg: ".", name: name}.run(t.Context(), &out)
		if err != nil || len(done.Found) != min(1, len(want)) || len(done.Found) > 0 && !strings.Contains(done.Found[0].What, want) {
			t.Errorf("%s: %v, %+v, want %q\n%s", name, err, done.Found, want, out.Bytes())
		}
	}
}

func TestSkipped(t *testing.T) { t.Skip("it is there to be skipped") }

// TestCounted: what is read from the output is what the tests write there.
func TestCounted(t *testing.T) {
	done := runs.New()
	countCrashes([]byte("    crash_test.go:286: seed 0: 1000 operations, 9594 crashes"), done)
	countFailover([]byte("counter_test.go:85: 7 updates by 3 competing commands in 9s, the leader killed 2 times, no update lost\n"+
		"failover_test.go:79: from SIGKILL of the leader to the next grant: median 1.2s of 5\n"), done)
	n := inputs([]byte("fuzz: elapsed: 3s, execs: 5 (1/sec)\nfuzz: elapsed: 6s, execs: 10 (1/sec)\n"))
	if done.Counts[runs.Crashes] != 9594 || done.Total() != 7 || n != 10 {
		t.Errorf("%+v, %d inputs", done, n)
	}
}

// TestTargets: those that are known to be there are found, once.
func TestTargets(t *testing.T) {
	t.Chdir("..")
	all, err := targets(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []target{{"./coordinator", "FuzzStream"}, {"./raftnode/wal", "FuzzOpen"}} {
		if n := len(slices.DeleteFunc(slices.Clone(all), func(x target) bool { return x != want })); n != 1 {
			t.Errorf("%v was found %d times", want, n)
		}
	}
	if len(all) < 20 {
		t.Errorf("%d targets: want all", len(all))
	}
}

// TestPart: in the first round the time that is left is shared out by parts.
func TestPart(t *testing.T) {
	lane := []layer{{name: "a", parts: 1}, {name: "b", parts: 4}, {name: "c", parts: 1}}
	left, got := time.Minute, []time.Duration{}
	for i := range lane {
		got = append(got, part(lane, i, left))
		left -= got[i]
	}
	if want := []time.Duration{10 * time.Second, 40 * time.Second, 10 * time.Second}; !slices.Equal(got, want) {
		t.Errorf("%v: want %v", got, want)
	}
	if of := part(lane, 1, 8*time.Hour); of != longest {
		t.Errorf("of a long night: %v", of)
	}
}

// TestLayers: every layer is a kind of run.
func TestLayers(t *testing.T) {
	for _, l := range layers(true, sim.Length) {
		if args := l.command(time.Minute, 3, "x"); l.parts == 0 || !slices.ContainsFunc(kinds, func(k kind) bool { return k.name == args[0] }) {
			t.Errorf("%q is run as %q", l.name, args)
		}
	}
}

// TestReport: a layer that cannot run is given up, and its failures are violations. So is
// what never happened, though there was time enough.
func TestReport(t *testing.T) {
	bad := layer{name: "bad", parts: 1, command: func(time.Duration, uint64, string) []string { return []string{"-test.run=^$", "-no-such-flag"} }}
	r := &report{dir: t.TempDir(), end: time.Now().Add(time.Hour), done: map[string]*runs.Tally{}}
	r.run(t.Context(), []layer{bad})
	if n := len(r.done["bad"].Found); n != hopeless {
		t.Errorf("%d failures: want %d", n, hopeless)
	}
	r.done["idle"] = &runs.Tally{Faults: map[string]uint64{"kill": 2, "ring": 0}, Judged: map[string]uint64{"beliefs": 0}}
	enough := func(yes bool) func(*runs.Tally) bool { return func(*runs.Tally) bool { return yes } }
	if found := r.sum([]layer{{name: "idle", enough: enough(true)}}).Found; len(found) != 2 {
		t.Errorf("nothing was judged, and no ring came: %+v", found)
	}
	if found := r.sum([]layer{{name: "idle", enough: enough(false)}, bad}).Found; len(found) != hopeless {
		t.Errorf("there was no time for it: %+v", found)
	}
}

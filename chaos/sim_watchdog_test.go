package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
)

// TestWatchdogReportsHungRun checks that a hung run is reported with its stacks and in the summary, and that a run that finishes in
// time is not.
func TestWatchdogReportsHungRun(t *testing.T) {
	var out bytes.Buffer
	ended := make(chan runs.Violation, 1)
	w := watchdog{out: &out, exit: func(f runs.Violation) { ended <- f }}
	w.startTimer("a run", "go run ./chaos sim -seed 1", time.Hour)()
	select {
	case f := <-ended:
		t.Fatalf("a run that finished in time was reported as hung: %+v", f)
	default:
	}
	replay := (&sim.Violation{Config: sim.Config{Seed: 42}}).Replay()
	w.startTimer("the run of a seed", replay, time.Millisecond)
	f := <-ended
	for _, want := range []string{`-seed "42"`, "did not finish", "TestWatchdogReportsHungRun("} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the watchdog's output lacks %q:\n%s", want, out.String())
		}
	}
	file := filepath.Join(t.TempDir(), "summary.json")
	done := newTally()
	done.Counts[runs.Seeds] = 7
	if code := reportHang(done, f, file, &out); code != 1 {
		t.Errorf("reportHang returned exit code %d, want 1", code)
	}
	back, err := runs.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := back.Counts[runs.Seeds]; got != 7 {
		t.Errorf("the summary counts %d seeds, want 7", got)
	}
	if len(back.Found) != 1 || back.Found[0].Replay != replay {
		t.Errorf("the summary has the violations %+v, want one with the replay command %q", back.Found, replay)
	}
}

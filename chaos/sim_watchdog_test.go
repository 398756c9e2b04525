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

// TestWatchdog checks that a hung run is reported with its stacks and in the summary, and that a run that finishes in time is not.
func TestWatchdog(t *testing.T) {
	var out bytes.Buffer
	ended := make(chan runs.Violation, 1)
	w := watchdog{out: &out, exit: func(f runs.Violation) { ended <- f }}
	w.startTimer("a run", "go run ./chaos sim -seed 1", time.Hour)()
	select {
	case f := <-ended:
		t.Fatalf("a run that has ended hangs: %+v", f)
	default:
	}
	replay := (&sim.Violation{Config: sim.Config{Seed: 42}}).Replay()
	w.startTimer("the run of a seed", replay, time.Millisecond)
	f := <-ended
	for _, want := range []string{`-seed "42"`, "did not finish", "TestWatchdog("} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("it does not say %q:\n%s", want, out.String())
		}
	}
	file := filepath.Join(t.TempDir(), "summary.json")
	done := newTally()
	done.Counts[runs.Seeds] = 7
	if code := reportHang(done, f, file, &out); code != 1 {
		t.Errorf("exit status %d", code)
	}
	back, err := runs.Read(file)
	if err != nil || back.Counts[runs.Seeds] != 7 || len(back.Found) != 1 || back.Found[0].Replay != replay {
		t.Errorf("%+v, %v: want seven seeds and the one that hangs", back, err)
	}
}

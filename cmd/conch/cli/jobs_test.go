package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestWaitingManualRunSaysThatItRunsJobOnceMore(t *testing.T) {
	tier.Require(t, tier.CI, "waits for the first status message")
	c, log := startCluster(t, "--nodes", "1"), filepath.Join(t.TempDir(), "log")
	file, err := os.Create(log)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	manual := c.newCommand("once", "run", "backup", "--", "echo", "ran again")
	manual.Stdout, manual.Stderr = file, file
	ended := make(chan error, 1)
	whenFileExists(t, log+".started", func() { ended <- manual.Run() })
	c.mustRun("once", "backup", "--cron", "@yearly", "--at-most", "1m", "--",
		"sh", "-c", `touch "$0.started"; until grep -q waiting "$0"; do sleep 0.1; done`, log)
	err = <-ended
	if text, _ := os.ReadFile(log); err != nil || !regexp.MustCompile(`run the job once more.*\nran again`).Match(text) {
		t.Errorf("conch once run printed %q and ended with %v, want a notice that it runs the job once more, and that run", text, err)
	}
}

func TestDocumentedDueTimesAtDaylightSavingChangesAreRight(t *testing.T) {
	page, err := os.ReadFile("../../../docs/scheduling.md")
	rows := regexp.MustCompile("(?m)^\\| `(.* \\* \\* \\*)` \\| (.*) \\| (.*) \\|$").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatalf("docs/scheduling.md has no table of due times (error: %v), want one", err)
	}
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		schedule, err := once.ParseCron(row[1], zone)
		if err != nil {
			t.Fatal(err)
		}
		for i, night := range []time.Time{time.Date(2026, 3, 29, 1, 0, 0, 0, zone), time.Date(2026, 10, 25, 1, 0, 0, 0, zone)} {
			var times []string
			for due := schedule.Period(night).End.In(zone); due.Day() == night.Day() && due.Hour() < 4; {
				times = append(times, due.Format("15:04 MST"))
				due = schedule.Period(due).End.In(zone)
			}
			if got := strings.Join(times, ", "); got != row[2+i] {
				t.Errorf("%q is due at %s in %v, but the page says %s", row[1], got, night.Month(), row[2+i])
			}
		}
	}
}

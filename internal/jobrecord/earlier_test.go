package jobrecord

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// playDailyRuns returns the record after a history of a daily job. A small letter is a scheduled run, and a capital letter is a manual
// run: s succeeds, f fails, and b is stopped by an operator. A slash starts the next period. Each run has its position as its host.
func playDailyRuns(t *testing.T, history string) Record {
	r, now, s := Record{}, friday, Schedule{Every: day}
	for i, c := range history {
		now = now.Add(time.Minute)
		if c == '/' {
			now = now.Add(day)
			continue
		}
		run, _ := r.Next(s, now, true)
		if c < 'a' {
			run = ExtraRun(&r, s, now)
		}
		run.Started, run.Token, run.Host = now, uint64(i+1), fmt.Sprint(i)
		r.Put(s, run)
		switch strings.ToLower(string(c)) {
		case "s":
			EndRun(&r, run, time.Second, new(0))
		case "f":
			EndRun(&r, run, time.Second, new(3))
		default:
			RecordLoss(&r, run.Token, CauseBroken, time.Second)
			RecordStop(&r, run.Token, "ann", "it hangs")
		}
		r = reparse(t, r)
	}
	return r
}

func TestManualRunsKeepTheEarlierRunsOfTheirPeriod(t *testing.T) {
	for history, want := range map[string]string{
		"sS":    "0 succeeded",
		"sSS":   "0 succeeded; 1 succeeded",
		"sFS":   "0 succeeded; 1 exit code 3",
		"fS":    "0 exit code 3",
		"fSFS":  "0 exit code 3; 1 succeeded; 2 exit code 3",
		"fffFS": "0 exit code 3; 2 exit code 3; 3 exit code 3",
		"ffffs": "0 exit code 3; 3 exit code 3",
		"bs":    "0 lost (broken by an operator) by ann: it hangs",
		"sS/s":  "0 succeeded",
	} {
		var got []string
		for _, run := range EarlierRuns(&playDailyRuns(t, history).Runs[0]) {
			got = append(got, strings.TrimSpace(run.Host+" "+DescribeResult(&run, false)+" "+DescribeStop(&run)))
		}
		if text := strings.Join(got, "; "); text != want {
			t.Errorf("after %s, the earlier runs are %q, want %q", history, text, want)
		}
	}
}

func TestEarlierRunsAreLimitedAndKeepTheScheduledRun(t *testing.T) {
	r := playDailyRuns(t, "sS/s"+strings.Repeat("S", maxEarlierRuns+5))
	if old := EarlierRuns(&r.Runs[0]); len(old) != 0 {
		t.Errorf("the older period keeps %d earlier runs, want none", len(old))
	}
	runs := EarlierRuns(r.Last())
	if len(runs) != maxEarlierRuns {
		t.Fatalf("the last period keeps %d earlier runs, want %d", len(runs), maxEarlierRuns)
	}
	if first, last := runs[0].Attempt, runs[len(runs)-1].Attempt; first != 1 || last != r.Last().Attempt-1 {
		t.Errorf("the earlier runs are the attempts %d to %d, want 1 to %d", first, last, r.Last().Attempt-1)
	}
}

func TestEarlierRunsAndStopsGiveWayInLargestRecord(t *testing.T) {
	r, long := largestRecord(), strings.Repeat("<", maxTextBytes)
	for i := range r.Runs {
		r.Runs[i].StoppedBy, r.Runs[i].StopReason, r.Runs[i].earlier = long, long, &[]Run{{Host: long, User: long}}
	}
	if got := len(reparse(t, r).Runs); got != MaxRuns {
		t.Errorf("the stored record has %d runs, want %d", got, MaxRuns)
	}
}

package jobrecord

import (
	"strings"
	"testing"
	"time"
)

func TestRerunKeepsLatestFailureOfItsPeriod(t *testing.T) {
	var r Record
	s, now, token := Schedule{Every: day}, friday, uint64(0)
	attempt := func(host string, exit *int, stderr string) *Failure {
		now, token = now.Add(time.Minute), token+1
		run := ExtraRun(&r, s, now)
		run.Host, run.Started, run.Token = host, now, token
		r.Put(s, run)
		if exit != nil {
			EndRun(&r, run, time.Second, exit)
			KeepStderr(&r, token, stderr)
		}
		r = reparse(t, r)
		return ReplacedFailure(r.Last())
	}
	countStderr := func() int {
		value, _ := r.Encode()
		return strings.Count(string(value), `"stderr"`)
	}
	if got := attempt("a", nil, ""); got != nil {
		t.Errorf("ReplacedFailure of the first attempt = %+v, want nil", got)
	}
	lost := attempt("b", new(3), "first")
	if lost == nil {
		t.Fatal("ReplacedFailure of the second attempt = nil, want the unfinished attempt on host a")
	}
	if lost.Host != "a" || lost.Exit != nil {
		t.Errorf("ReplacedFailure of the second attempt = %+v, want Host a and a nil Exit", lost)
	}
	if got := attempt("c", new(4), "second"); got.Host != "b" || got.Stderr != "" {
		t.Errorf("ReplacedFailure of the third attempt has Host = %q and Stderr = %q, want b and none", got.Host, got.Stderr)
	}
	for _, host := range []string{"d", "e"} { // The second run is a manual run after a success.
		got := attempt(host, new(0), "")
		if got.Host != "c" {
			t.Fatalf("ReplacedFailure of the run on host %s has Host = %q, want c", host, got.Host)
		}
		if *got.Exit != 4 || got.Stderr != "second" {
			t.Errorf("ReplacedFailure of the run on host %s has exit code %d and Stderr = %q, want 4 and \"second\"",
				host, *got.Exit, got.Stderr)
		}
		if want := friday.Add(3 * time.Minute); !got.Started.Equal(want) {
			t.Errorf("ReplacedFailure of the run on host %s has Started = %v, want %v", host, got.Started, want)
		}
	}
	if summary, _ := Summarize(r); summary.FailedRuns(false) != 0 {
		t.Errorf("FailedRuns = %d after a successful rerun, want 0", summary.FailedRuns(false))
	}
	now = now.Add(day)
	if got := attempt("f", new(5), "third"); got != nil {
		t.Errorf("ReplacedFailure of the next period's first run = %+v, want nil", got)
	}
	if n := countStderr(); n != 1 {
		t.Errorf("the record has %d stderr fields, want 1", n)
	}
}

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
		t.Errorf("the first attempt replaces the failure %+v, want nil", got)
	}
	lost := attempt("b", new(3), "first")
	if lost == nil {
		t.Fatal("the second attempt replaces no failure, want the lost attempt on a")
	}
	if lost.Host != "a" || lost.Exit != nil {
		t.Errorf("the replaced failure is %+v, want the lost attempt on a", lost)
	}
	if got := attempt("c", new(4), "second"); got.Host != "b" || got.Stderr != "" {
		t.Errorf("the replaced failure is %+v, want the attempt on b without its standard error", got)
	}
	for _, host := range []string{"d", "e"} { // The second run is a manual run after a success.
		got := attempt(host, new(0), "")
		if got.Host != "c" {
			t.Fatalf("the run on %s replaces the failure on %s, want c", host, got.Host)
		}
		if *got.Exit != 4 || got.Stderr != "second" {
			t.Errorf("on %s, the replaced failure has exit code %d and standard error %q, want 4 and second", host, *got.Exit, got.Stderr)
		}
		if want := friday.Add(3 * time.Minute); !got.Started.Equal(want) {
			t.Errorf("on %s, the replaced failure started at %v, want %v", host, got.Started, want)
		}
	}
	if summary, _ := Summarize(r); summary.FailedRuns(false) != 0 {
		t.Errorf("%d runs count as failed, want 0", summary.FailedRuns(false))
	}
	now = now.Add(day)
	if got := attempt("f", new(5), "third"); got != nil {
		t.Errorf("the next period's run replaces the failure %+v, want nil", got)
	}
	if n := countStderr(); n != 1 {
		t.Errorf("the record has %d stderr fields, want 1", n)
	}
}

package jobrecord

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// addAttempt records another run of a daily job at the given time, as a writer that reads the stored record does.
func addAttempt(t *testing.T, r *Record, now time.Time, exit int, cause, output string) {
	s := Schedule{Every: day}
	run := ExtraRun(r, s, now)
	last, _ := r.LastRun()
	run.Started, run.Token, run.Cause = now, last.Token+1, cause
	r.Put(s, run)
	*r = reparse(t, *r)
	EndRun(r, run, time.Second, &exit)
	KeepStderr(r, run.Token, output)
	*r = reparse(t, *r)
}

// storedOutputs returns all output in a record, oldest first.
func storedOutputs(r *Record) (texts []string) {
	for _, run := range r.Runs {
		for _, f := range []*Failure{run.first, run.replaced, run.asFailure()} {
			if f != nil && f.Stderr != "" {
				texts = append(texts, f.Stderr)
			}
		}
	}
	return texts
}

func TestRecordKeepsOutputOfFirstAndLastFailedAttempt(t *testing.T) {
	// A capital letter is a failure with that output, + is a success, ! is a command that could not start, and / starts the next period.
	for history, want := range map[string]string{
		"A": "A", "AB": "AB", "ABC": "AC", "ABCD": "AD", "ABC+": "AC", "ABC+D": "D", "ABC+DE": "E", "ABC/D": "D", "ABC/+": "AC",
		"!ABC": "AC", "A!B": "AB",
	} {
		r, now := Record{}, friday
		for _, c := range history {
			now = now.Add(time.Minute)
			switch c {
			case '/':
				now = now.Add(day)
			case '+':
				addAttempt(t, &r, now, 0, "", "")
			case '!':
				addAttempt(t, &r, now, 126, CauseNotStarted, "")
			default:
				addAttempt(t, &r, now, int(c), "", string(c))
			}
		}
		if got := strings.Join(storedOutputs(&r), ""); got != want {
			t.Errorf("after %s, the record has the outputs %q, want %q", history, got, want)
		}
		if first := FirstFailure(r.Last()); first != nil && *first.Exit != 'A' {
			t.Errorf("after %s, the first failure has the exit code %d, want %d", history, *first.Exit, 'A')
		}
	}
}

func TestOnlyOneRunHasFirstFailure(t *testing.T) {
	var r Record
	for i := range 6 {
		addAttempt(t, &r, friday.Add(time.Duration(i/3)*day), 1, "", "")
	}
	if FirstFailure(&r.Runs[0]) != nil || FirstFailure(&r.Runs[1]) == nil {
		t.Errorf("the first failures are %v and %v, want one only in the last run", FirstFailure(&r.Runs[0]), FirstFailure(&r.Runs[1]))
	}
}

func TestTwoAttemptsShareOutputLimitAndKeepBothEndsOfEachStream(t *testing.T) {
	filler := strings.Repeat("é", 2000)
	long := StdoutHeading + "one" + filler + "two\n" + StderrHeading + "three" + filler + "four"
	for _, last := range []string{long, "short"} {
		var r Record
		for _, output := range []string{long, last, last, last} {
			addAttempt(t, &r, friday, 1, "", output)
		}
		texts := storedOutputs(&r)
		if all := strings.Join(texts, ""); len(all) > MaxOutputBytes || strings.ContainsRune(all, utf8.RuneError) {
			t.Errorf("the record has %d bytes of output, want at most %d, in whole characters", len(all), MaxOutputBytes)
		}
		if last == "short" && texts[0] != long {
			t.Errorf("beside a short output, the first output has %d bytes, want all %d", len(texts[0]), len(long))
		}
		for _, part := range []string{StdoutHeading + "one", "two\n" + StderrHeading + "three", "four"} {
			if !strings.Contains(texts[0], part) {
				t.Errorf("the first output lacks %q, want both ends of each stream", part)
			}
		}
	}
}

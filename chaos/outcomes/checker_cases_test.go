package outcomes

import (
	"slices"
	"testing"
	"time"
)

// second returns a time in an invented fault, which starts 10 s after a full minute.
func second(n int) time.Time { return time.Unix(int64(10+n), 0) }

// series repeats an event every step seconds in [from, to).
func series(e event, from, to, step int) (events history) {
	for n := from; n < to; n += step {
		e.at = second(n)
		events = append(events, e)
	}
	return events
}

func merge(parts ...history) history {
	return slices.SortedStableFunc(slices.Values(slices.Concat(parts...)), func(a, b event) int { return a.at.Compare(b.at) })
}

func working(from, to int) history { return series(event{kind: progressed}, from, to, 1) }
func quiet(from, to int) history   { return series(event{kind: sampled}, from, to, 1) }

func signaling(from, to int) history {
	return series(event{kind: sampled, text: "warning", alerting: true}, from, to, 1)
}

func TestCheckerAcceptsKeptPromiseAndNamesEachBreach(t *testing.T) {
	failing := func(from, step int) history { return series(event{kind: failed}, from, 150, step) }
	logging := func(text string, step int) history { return series(event{kind: logged, text: text}, 5, 150, step) }
	failsOnce, failsOften := failing(0, 150), failing(20, 20)
	oneFails, allFail := row{elect, failsLate, onOne}, row{elect, failsLate, onAll}
	job, retriedJob := row{cron, failsAtOnce, onOne}, row{cronAttempts, failsAtOnce, onOne}
	denied, library := row{goLead, noPermission, onAll}, row{goLead, failsAtOnce, onOne}
	denial := denied.String() + ": permission denied"
	for _, c := range []struct {
		name   string
		row    row
		events history
		want   violationKind
	}{
		{"work moves", oneFails, merge(failsOnce, working(29, 150)), ""},
		{"work moves late", oneFails, merge(failsOnce, working(31, 150)), noProgress},
		{"work moves back", oneFails, merge(failsOnce, working(1, 60), working(100, 150)), noProgress},
		{"only one shard works", row{electShards, failsLate, onOne}, merge(failsOnce, working(0, 150)), noProgress},
		{"nothing fails", oneFails, working(0, 150), noEffect},
		{"signal after the fourth failure", allFail, merge(failsOften, quiet(0, 85), signaling(85, 150)), ""},
		{"signal after the fifth failure", allFail, merge(failsOften, quiet(0, 100), signaling(100, 150)), noSignal},
		{"signal flickers", allFail, merge(failsOften, signaling(0, 120), quiet(120, 121), signaling(121, 150)), noSignal},
		{"warning without metric", allFail, merge(failsOften, series(event{kind: sampled, text: "warning"}, 0, 150, 1)), noSignal},
		{"no samples", allFail, failsOften, noSignal},
		{"work stops after one failure", allFail, merge(failsOnce, quiet(0, 150)), noSignal},
		{"preemption needs a signal", row{electPreempt, failsAtOnce, onOne}, merge(failsOften, working(0, 150), quiet(0, 150)), noSignal},
		{"health check needs progress", row{electPreempt, hangs, onOne}, merge(failsOnce, signaling(0, 150)), noProgress},
		{"success ends a job's signal", job, merge(failing(50, 150), signaling(51, 111), working(110, 111), quiet(111, 150)), ""},
		{"start ends a job's signal", job, merge(failing(50, 70), signaling(51, 110), quiet(110, 120), signaling(120, 150)), noSignal},
		{"retry succeeds", retriedJob, merge(failing(50, 60), working(52, 53), working(112, 113)), ""},
		{"period without success", retriedJob, merge(failing(50, 60), working(52, 53)), noProgress},
		{"client keeps warning", denied, logging(denial, 30), ""},
		{"client warns once", denied, logging(denial, 150), noClientWarning},
		{"client floods its log", denied, logging(denial, 1), noisyClient},
		{"warning without the name", denied, logging("permission denied", 30), noClientWarning},
		{"warning without the cause", denied, logging(denied.String(), 30), noClientWarning},
		{"library logs the error", library, merge(failsOnce, working(1, 150), logging(library.String()+workError, 150)), ""},
		{"library hides the error", library, merge(failsOnce, working(1, 150)), noClientWarning},
		{"blocked log with progress", row{elect, logBlocked, onAll}, merge(working(0, 150), quiet(0, 150)), ""},
		{"blocked log with a signal", row{elect, logBlocked, onAll}, signaling(0, 150), ""},
		{"blocked log with neither", row{elect, logBlocked, onAll}, quiet(0, 150), noProgress},
		{"work resumes with the database", row{cron, databaseDown, onAll}, working(155, 156), ""},
		{"due time is lost with the database", row{cron, databaseDown, onAll}, working(200, 201), noProgress},
	} {
		o := outcome{row: c.row, events: c.events, start: second(0), end: second(150), faulty: []int{0}}
		if found := o.check(); compareWithKnown(found, knownFailure{kind: c.want}) != nil {
			t.Errorf("%s: the checker found %v, want %q", c.name, found, c.want)
		}
	}
}

func TestHealthyRowHasProgressAndNoSignal(t *testing.T) {
	for _, c := range []struct {
		name   string
		events history
		want   violationKind
	}{
		{"recovered", merge(working(0, 60), signaling(0, 50), quiet(50, 60)), ""},
		{"signal stays", merge(working(0, 60), signaling(0, 60)), falseSignal},
		{"library keeps logging", merge(working(0, 60), series(event{kind: logged, text: "warning"}, 0, 60, 5)), falseSignal},
		{"work stops again", merge(working(0, 30), quiet(0, 60)), noProgress},
	} {
		found := checkHealthy(row{goLead, failsLate, onAll}, c.events, second(0), second(60))
		if compareWithKnown(found, knownFailure{kind: c.want}) != nil {
			t.Errorf("%s: the checker found %v, want %q", c.name, found, c.want)
		}
	}
}

func TestKnownFailureMustFailInExactlyItsWay(t *testing.T) {
	for _, c := range []struct {
		found      []violation
		known      violationKind
		isAccepted bool
	}{
		{nil, "", true},
		{[]violation{{kind: noSignal}}, noSignal, true},
		{[]violation{{kind: noSignal}}, "", false},
		{nil, noSignal, false},
		{[]violation{{kind: noProgress}}, noSignal, false},
		{[]violation{{kind: noSignal}, {kind: noRecovery}}, noSignal, false},
	} {
		if err := compareWithKnown(c.found, knownFailure{kind: c.known}); (err == nil) != c.isAccepted {
			t.Errorf("%v with the known failure %q gives the error %v, want acceptance: %t", c.found, c.known, err, c.isAccepted)
		}
	}
}

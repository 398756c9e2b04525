package cli

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// This file restates two tables of docs/jobs.md: the states of a job, and the changes that cause a message. It reads only a job's facts
// and the output of conch jobs notify, so it also runs against other versions.

func (f *jobFacts) isLate(now time.Time) bool {
	return !f.isPaused() && (f.wasLateAtPause || (f.grace > 0 && now.After(f.awaited.Add(f.grace))))
}

// hasMissed reports whether a job without a grace time has had no run for a whole period.
func (f *jobFacts) hasMissed(now time.Time) bool {
	return !f.isPaused() && f.grace == 0 && now.After(f.awaited.Add(f.period()))
}

// replicaProblems returns a pattern for each problem that no run repairs.
func (f *jobFacts) replicaProblems(now time.Time) (problems []string) {
	if f.isInvalid {
		return nil
	}
	if now.Before(f.rejectedUntil) {
		problems = append(problems, "cannot reload")
	}
	if f.wasListed && f.replicas == 0 && !f.isPaused() {
		problems = append(problems, "has no live replica")
	}
	if f.wasListed && f.replicas == 2 && now.Sub(f.replicasSince) > time.Hour {
		problems = append(problems, "different lines")
	}
	return problems
}

// expectsRetry reports whether the last run has failed, and the next attempt is not overdue.
func (f *jobFacts) expectsRetry(now time.Time) bool {
	last := f.last
	return last.result != "" && last.number < last.limit &&
		now.Before(last.period.Add(f.period())) && now.Sub(last.ended) < historyRetryDelay+time.Minute
}

func (f *jobFacts) isRetrying(now time.Time) bool {
	isRetryRunning := f.isRunning() && f.last.number > 1 && f.last.number <= f.last.limit
	return f.finished.result != "" && !f.hasPreviousFailed && (isRetryRunning || f.expectsRetry(now))
}

// state returns the job's state and, if the state alerts, a pattern for the message.
func (f *jobFacts) state(now time.Time) (state, alert string) {
	switch {
	case f.isInvalid:
		return "invalid", "has an invalid record"
	case !f.exists:
		return "removed", ""
	case f.finished.result != "" && !f.isPaused() && !f.isRetrying(now):
		return "failed", f.finished.result
	case (f.isLate(now) || f.hasMissed(now)) && f.isRunning():
		return "overrun", "its last run has not ended"
	case f.isLate(now):
		return "late", "is late|has missed"
	case f.hasMissed(now):
		return "missed", "has missed"
	case f.replicaProblems(now) != nil:
		return "warning", f.replicaProblems(now)[0]
	case f.isPaused() && now.Sub(f.pausedSince) >= 7*24*time.Hour:
		return "warning", "has been paused since"
	case f.isPaused():
		return "paused", ""
	case f.isRetrying(now):
		return "retrying", ""
	}
	return "ok", ""
}

// belief is what the person on call has last read about an alerting job.
type belief struct {
	state       string // empty if the job is believed to have no alert
	told        time.Time
	failure     attemptFacts
	lastSuccess time.Time // as of the latest pass that saw the alert
	problems    []string  // the known replicaProblems
	isSevere    bool      // only for a warning of conch status
}

// expectation is the row of the table that applies to a job, and its message. text is empty if the row causes no message.
type expectation struct {
	row, state, text string
	then             belief
}

// expect applies the table of messages.
func (b belief) expect(f *jobFacts, now time.Time) expectation {
	state, alert := f.state(now)
	problems, hasSucceeded := f.replicaProblems(now), f.lastSuccess.After(b.lastSuccess)
	isKnown := func(problem string) bool { return slices.Contains(b.problems, problem) }
	newProblem := strings.Join(slices.DeleteFunc(slices.Clone(problems), isKnown), ".*")
	told, kept := belief{state: state, told: now, failure: f.finished, lastSuccess: f.lastSuccess, problems: problems}, b
	kept.problems = problems
	isUndecided := !f.isPaused() && (f.isRetrying(now) || (f.isRunning() && !hasSucceeded))
	if b.state == "warning" { // A run does not decide about a crontab or the replicas.
		isUndecided = isUndecided && state != "warning" && b.problems == nil
	}
	isUndecided = isUndecided && (alert == "" || state == "warning")
	switch {
	case b.state == "" && alert == "":
		return expectation{row: "no alert, also during retries and runs"}
	case newProblem != "" && (b.state == "" || !isUndecided):
		return expectation{"a new problem: " + newProblem, state, newProblem, told}
	case b.state == "":
		return expectation{"an alert begins", state, alert, told}
	case newProblem != "":
		return expectation{"a new problem: " + newProblem, state, newProblem, kept}
	case isUndecided:
		return expectation{row: "a run starts, or a retry is expected", then: kept}
	case state == "removed", state == "paused":
		return expectation{"the job is paused or removed", state, "was " + state, belief{}}
	case alert == "" && b.state == "warning":
		return expectation{"a warning ends", state, "no longer has a warning", belief{}}
	case alert == "" && hasSucceeded:
		return expectation{"a run succeeds", state, "has recovered", belief{}}
	case alert == "":
		return expectation{"an alert ends without a success", state, "no longer alerts", belief{}}
	case state != b.state:
		return expectation{"the state changes", state, alert, told}
	case state == "failed" && f.finished.period.After(b.failure.period) && f.finished.result != b.failure.result:
		return expectation{"a later period fails with another cause", state, alert, told}
	case now.Sub(b.told) >= 24*time.Hour:
		return expectation{"an alert lasts for a day", state, alert, told}
	}
	kept.lastSuccess = f.lastSuccess
	return expectation{row: "the same period or cause fails again, or nothing changes", then: kept}
}

// expectWarning applies the table of messages to a warning of conch status.
func (b belief) expectWarning(w *statusWarning, now time.Time) expectation {
	told := belief{state: "warning", told: now, isSevere: w.level == 2}
	switch {
	case b.state == "" && w.level == 0:
		return expectation{row: "no warning"}
	case w.level == 0:
		return expectation{"a warning of conch status ends", "ok", "^conch status no longer warns: ", belief{}}
	case b.state == "":
		return expectation{"conch status has a new warning", "warning", "^warning: ", told}
	case told.isSevere && !b.isSevere:
		return expectation{"a quota runs out", "warning", "^warning: .*IS EXHAUSTED", told}
	case now.Sub(b.told) >= 24*time.Hour:
		return expectation{"a warning of conch status lasts for a day", "warning", "^warning: ", told}
	}
	return expectation{row: "a warning of conch status lasts, also with another text", then: b}
}

// notifyModel is one history of some jobs, and of the job notify that reports them.
type notifyModel struct {
	t       *testing.T
	cell    *memcell.Node
	now     time.Time
	jobs    []*historyJob
	sender  *historyJob
	status  historyStatus
	beliefs map[string]map[string]belief // by channel and job
	rows    map[string]int               // how often each row of the table has applied
}

// expectations returns what a pass should do about each job.
func (m *notifyModel) expectations(channel string, now time.Time) (all map[string]expectation, alerting int) {
	facts := map[string]*jobFacts{ // Only the crontab of the sender is reported.
		m.sender.name: {exists: true, last: attemptFacts{ended: now}, awaited: now, rejectedUntil: m.sender.rejectedUntil},
	}
	for _, j := range m.jobs {
		facts[j.name] = &j.jobFacts
	}
	all = map[string]expectation{}
	for name, f := range facts {
		all[name] = m.beliefs[channel][name].expect(f, now)
		state, alert := f.state(now)
		if alert != "" {
			alerting++
		}
		m.rows["the state "+state]++
	}
	for _, w := range m.status {
		all[w.name] = m.beliefs[channel][w.name].expectWarning(w, now)
	}
	return all, alerting
}

// echoMessage is a script that prints its message and its variables on one line.
const echoMessage = `read -r line; printf '%s|%s %s\n' "$line" "$CONCH_JOB" "$CONCH_JOB_STATE"`

// checkPass runs conch jobs notify as a part of the sender's run with the given token, and compares its messages with the table.
func (m *notifyModel) checkPass(channel string, token int) {
	expected, alerting := m.expectations(channel, m.now)
	env := map[string]string{"CONCH_LOCK": m.sender.name, "CONCH_TOKEN": fmt.Sprint(token), "CONCH_PERIOD": "2026-03-14T12:00:00Z"}
	a, out, errs := newTestApp(m.cell, nil, env)
	a.Now = func() time.Time { return m.now }
	if code := runCommandLine(a, []string{"jobs", "notify", "--", "sh", "-c", echoMessage, channel}); code != 0 {
		m.t.Fatalf("conch jobs notify exited with code %d and printed %q, want 0", code, errs)
	}
	lines := slices.Collect(strings.Lines(out.String()))
	for _, line := range lines {
		name := strings.Fields(line)[1]
		subject := name
		if !strings.HasPrefix(line, "job ") {
			name, subject = m.status.nameIn(line), "(cluster)"
		}
		e := expected[name]
		m.t.Logf("%s gets: %s", channel, line)
		if e.text == "" || !regexp.MustCompile(e.text).MatchString(line) {
			m.t.Fatalf("row %q: the %s got %q, want %q", e.row, channel, line, e.text)
		}
		if end := "|" + subject + " " + e.state + "\n"; !strings.HasSuffix(line, end) {
			m.t.Errorf("the variables are wrong: the %s got %q, want it to end with %q", channel, line, end)
		}
		e.text = ""
		expected[name] = e
	}
	left := 0
	for _, name := range slices.Sorted(maps.Keys(expected)) {
		switch e := expected[name]; {
		case e.text == "":
			m.beliefs[channel][name] = e.then
			m.rows[e.row]++
		case len(lines) != 20:
			m.t.Fatalf("row %q: the %s got no message about %s, want %q", e.row, channel, name, e.text)
		default:
			left++
		}
	}
	if left == 0 {
		return
	}
	m.rows["a pass leaves messages out"]++
	if want := fmt.Sprintf("; %d jobs alerting in total, and %d message", alerting, left); !strings.Contains(lines[19], want) {
		m.t.Fatalf("row %q: the last message is %q, want %q in it", "a pass leaves messages out", lines[19], want)
	}
}

// run makes the history of a seed. Some histories have two commands, more jobs than a pass reports, or a job that always fails.
func (m *notifyModel) run(seed int) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	exits := []int{0, 0, 0, 3, 3, 3, 28, -1}
	newJob := func(name string) *historyJob {
		facts := jobFacts{grace: 25 * time.Minute}
		if name == "job1" { // This job misses periods instead of being late.
			facts.grace = 0
		}
		return &historyJob{jobFacts: facts, t: m.t, cell: m.cell, rand: random, clock: &m.now, name: name, attempts: 3, exits: exits}
	}
	jobs, steps, channels := 3, 100, []string{"chat"}
	switch seed % 4 {
	case 1:
		channels, steps = append(channels, "mail"), 40
	case 2:
		jobs, steps = 30, 15
	case 3:
		jobs, exits = 1, []int{3}
	}
	for i := range jobs {
		m.jobs = append(m.jobs, newJob(fmt.Sprint("job", i)))
	}
	m.status = newHistoryStatus()
	m.sender = newJob("notify")
	m.sender.start(m.now, false)
	for step := range steps {
		minutes := []int{10, 10, 10, 10, 10, 20, 20, 20, 60, 240, 240, 600}[random.IntN(12)]
		if len(m.jobs) > 20 && step == steps/2 { // All schedulers are down.
			minutes = 24 * 60
		}
		m.now = m.now.Truncate(10 * time.Minute).Add(time.Duration(minutes) * time.Minute)
		for _, j := range m.jobs {
			j.change(m.now)
		}
		m.status.change(random, m.cell)
		if random.IntN(40) == 0 {
			m.sender.rejectCrontab(m.now)
		}
		m.now = m.now.Add(historyPassDelay)
		if random.IntN(5) == 0 { // The next pass finds several changes at once.
			continue
		}
		for _, channel := range channels {
			m.checkPass(channel, step+1)
		}
	}
}

// TestNotifyMatchesDocumentedTableInRandomHistories checks the messages about failures, retries, late and overrunning runs, missed periods,
// invalid records, pauses, manual runs, edits, replicas and the warnings of conch status. A seed fixes the whole history.
func TestNotifyMatchesDocumentedTableInRandomHistories(t *testing.T) {
	programs.Require(t, "sh")
	seeds := 4
	switch {
	case tier.Includes(tier.Jobs):
		seeds = 200
	case tier.Includes(tier.CI):
		seeds = 8
	}
	rows := map[string]int{}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			c := clitest.NewCell(t)
			memcell.On(c, func(q *api.RangeRequest) memcell.Fault {
				q.Clock = false // The command then reads the history's clock. Weeks of virtual time would take seconds.
				return memcell.Fault{}
			})
			m := notifyModel{t: t, cell: c, now: clitest.Noon, beliefs: map[string]map[string]belief{"chat": {}, "mail": {}}, rows: rows}
			m.run(seed)
		})
	}
	t.Logf("the rows have applied this often: %v", rows)
	for _, row := range []string{
		"the state missed", "the state invalid", "a new problem: has no live replica", "a new problem: different lines",
		"conch status has a new warning", "a quota runs out", "a warning of conch status lasts for a day", "a warning of conch status ends",
	} {
		if rows[row] == 0 {
			t.Errorf("no history has reached %q, want each listed case to occur", row)
		}
	}
}

package cli

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
)

// This file makes random changes to a job. Each change goes to the job's record through the product's own writers, and to the job's facts,
// which the model in notifymodel_test.go reads.

// The line of most jobs. All changes happen at multiples of ten minutes, and each pass half a minute after its change.
const (
	historyCron       = "0 */4 * * *"
	historyPeriod     = 4 * time.Hour
	historyRetryDelay = 20 * time.Minute
	historyPassDelay  = 30 * time.Second
)

// attemptFacts describes a run.
type attemptFacts struct {
	period time.Time
	number int
	limit  int       // of the retries that are under way in the period, or 0
	result string    // in the words of a message; empty for a success
	ended  time.Time // zero while the run is in progress
}

// jobFacts is what has happened to a job.
type jobFacts struct {
	exists            bool
	grace             time.Duration
	last              attemptFacts // the latest run
	finished          attemptFacts // the latest run that has ended
	hasPreviousFailed bool         // the run before the period of last has failed
	lastSuccess       time.Time
	awaited           time.Time // the first due time that needs a run
	wasLateAtPause    bool
	pausedSince       time.Time // zero unless the job is paused
	rejectedUntil     time.Time // until when a replica reports that it cannot reload its crontab
	isInvalid         bool      // another program has overwritten the record
	wasListed         bool      // a replica was listed, and no other scheduler has run the job since
	replicas          int       // the live replicas, which all have different lines
	replicasSince     time.Time
}

// period returns the length of the job's periods. A job without a grace time is called with --every 1h instead of historyCron.
func (f *jobFacts) period() time.Duration {
	if f.grace == 0 {
		return time.Hour
	}
	return historyPeriod
}

func (f *jobFacts) isRunning() bool { return f.exists && f.last.ended.IsZero() }
func (f *jobFacts) isPaused() bool  { return !f.pausedSince.IsZero() }

// historyJob is a job with a random history. It implements once.Cell and once.Lock for a run that continues after its call has returned.
type historyJob struct {
	jobFacts
	t        *testing.T
	cell     *memcell.Node
	rand     *rand.Rand
	clock    *time.Time
	name     string
	attempts int
	exits    []int // the possible results; see finish
	record   []byte
	claim    memcell.Claim
	session  uint64 // owns the keys of the replicas
}

func (j *historyJob) TryLock() (once.Lock, uint64, error) { return j, 0, nil }
func (j *historyJob) Lock() (once.Lock, error)            { return j, nil }
func (j *historyJob) Read() ([]byte, error)               { return j.record, nil }
func (j *historyJob) Pause(time.Duration) error           { return nil }
func (j *historyJob) Token() uint64                       { return j.claim.Token }
func (j *historyJob) Since() time.Time                    { return *j.clock }
func (j *historyJob) Run(once.Run) once.Ending            { return once.Ending{Lost: true, Final: true} }
func (j *historyJob) Unlock()                             {}

func (j *historyJob) Write(record []byte) error {
	j.record = record
	j.cell.Put(once.Key(j.name), string(record), 0)
	return nil
}

func (j *historyJob) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatalf("changing %s failed: %v", j.name, err)
	}
}

func (j *historyJob) schedule() once.Schedule {
	if j.grace == 0 {
		return once.Schedule{Every: j.period()}
	}
	s, err := once.ParseCron(historyCron, time.UTC)
	j.must(err)
	s.Grace = j.grace
	return s
}

// edit changes the job's record, and logs what that stands for.
func (j *historyJob) edit(what string, change func(r *once.Record)) {
	j.t.Logf("%s %s: %s", j.clock.Format(time.Stamp), j.name, what)
	r, err := once.Parse(j.record)
	j.must(err)
	change(&r)
	value, err := r.Encode()
	j.must(err)
	j.must(j.Write(value))
}

// start starts a manual run, or else the period's next attempt.
func (j *historyJob) start(now time.Time, isManual bool) {
	next := attemptFacts{period: now.Truncate(j.period()), number: 1}
	caller := once.Caller{Cell: j, Schedule: j.schedule(), Extra: isManual, Host: "a", Now: j.Since, RetryDelay: historyRetryDelay}
	caller.Replica = j.replicas > 0
	j.wasListed = j.wasListed && (isManual || caller.Replica)
	switch {
	case !isManual:
		caller.Attempts, next.limit = j.attempts, j.attempts
	case j.expectsRetry(now) && !j.isPaused():
		next.limit = j.last.limit
	}
	if next.period.Equal(j.last.period) {
		next.number = j.last.number + 1
	} else {
		j.hasPreviousFailed, j.wasLateAtPause = j.finished.result != "", false
		j.awaited = next.period.Add(j.period())
	}
	j.claim, j.last, j.exists = j.cell.Claim(j.name), next, true
	j.must(caller.Call())
	j.edit(fmt.Sprintf("attempt %d starts (manual: %t)", next.number, isManual), func(*once.Record) {})
}

// finish ends the run in progress with an exit code, or at its time limit if the code is negative.
func (j *historyJob) finish(now time.Time, exit int) {
	j.edit(fmt.Sprint("the run ends with ", exit), func(r *once.Record) {
		if took := now.Sub(r.Last().Started); exit < 0 {
			jobrecord.RecordLoss(r, j.claim.Token, jobrecord.CauseTimeLimit, took)
		} else {
			jobrecord.EndRun(r, *r.Last(), took, &exit)
		}
	})
	j.cell.End(j.claim.Session)
	switch {
	case exit < 0:
		j.last.result = "was stopped"
	case exit > 0:
		j.last.result = fmt.Sprint("failed with exit code ", exit)
	default:
		j.lastSuccess = now
	}
	j.last.ended = now
	j.finished = j.last
}

// advance starts or ends a run, if the scheduler could.
func (j *historyJob) advance(now time.Time) {
	isNewPeriod := !now.Truncate(j.period()).Equal(j.last.period)
	mayRetry := j.last.result != "" && j.last.number < min(j.last.limit, j.attempts) && now.Sub(j.last.ended) >= historyRetryDelay
	switch {
	case j.isRunning():
		j.finish(now, j.exits[j.rand.IntN(len(j.exits))])
	case !j.isPaused() && (isNewPeriod || mayRetry):
		j.start(now, false)
	}
}

func (j *historyJob) togglePause(now time.Time) {
	if !j.isPaused() {
		j.wasLateAtPause, j.pausedSince = j.isLate(now) || j.hasMissed(now), now
		j.edit("paused", func(r *once.Record) { jobrecord.StartPause(r, now, 0, "ann", "") })
		return
	}
	j.pausedSince = time.Time{}
	if !j.isRunning() { // The pause has dropped the retries.
		j.last.limit = 0
	}
	j.awaited = now.Truncate(j.period()).Add(j.period())
	j.edit("resumed", func(r *once.Record) { jobrecord.EndPause(r, now.Add(time.Second), j.isRunning()) })
}

// rejectCrontab makes a replica report its crontab for the next hour.
func (j *historyJob) rejectCrontab(now time.Time) {
	j.rejectedUntil = now.Add(time.Hour + 3*time.Minute)
	j.edit("the crontab is rejected", func(r *once.Record) { jobrecord.NoteRejectedCrontab(r, "b", now.Add(time.Hour)) })
}

// setReplicas replaces the job's replicas.
func (j *historyJob) setReplicas(now time.Time, count int) {
	if j.session != 0 {
		j.cell.End(j.session)
	}
	j.session, j.replicas, j.replicasSince = j.cell.Session(nil), count, now
	for i := range count {
		listing := fmt.Sprintf(`{"jobs":{%q:{"hash":"%d","since_ms":%d}}}`, j.name, i, now.UnixMilli())
		j.cell.Put(fmt.Sprint(jobrecord.ListingPrefix(j.name), j.name, "-", i), listing, j.session)
	}
	if count > 0 {
		j.wasListed = true
		j.edit("a replica is listed", func(r *once.Record) { jobrecord.NoteListed(r, now) })
	}
	j.t.Logf("%s has %d replicas", j.name, count)
}

// forget resets the facts, because the job's record is gone.
func (j *historyJob) forget(now time.Time) {
	j.setReplicas(now, 0)
	j.record, j.jobFacts = nil, jobFacts{grace: j.grace}
}

// change makes one random change.
func (j *historyJob) change(now time.Time) {
	switch n := j.rand.IntN(44); {
	case j.isInvalid && n < 30:
	case j.isInvalid, n == 8 && !j.isRunning():
		j.t.Logf("%s: removed", j.name)
		j.cell.Delete(once.Key(j.name))
		j.forget(now)
	case !j.exists:
		j.start(now, false)
	case n < 4 && !j.isRunning():
		j.start(now, true)
	case n == 4, n < 16 && j.isPaused():
		j.togglePause(now)
	case n == 5:
		j.rejectCrontab(now)
	case (n == 6 || n == 7) && j.grace > 0:
		j.grace, j.attempts = []time.Duration{25 * time.Minute, 3 * time.Hour}[j.rand.IntN(2)], 1+2*j.rand.IntN(2)
		j.edit(fmt.Sprint("edited to the grace time ", j.grace), func(r *once.Record) { jobrecord.Declare(r, j.schedule(), now) })
	case n == 40 && !j.isRunning():
		j.t.Logf("%s: overwritten", j.name)
		j.cell.Put(once.Key(j.name), "no record", 0)
		j.forget(now)
		j.isInvalid = true
	case n > 40:
		j.setReplicas(now, j.rand.IntN(3))
	case n < 34:
		j.advance(now)
	}
}

// statusWarning is a condition about which conch status can warn.
type statusWarning struct {
	name   string // occurs in the text of the warning
	level  int    // 0 without a warning, and 2 for an exhausted quota
	levels int
}

// historyStatus is the status of a cluster with a random history.
type historyStatus []*statusWarning

func newHistoryStatus() historyStatus {
	return historyStatus{{name: "node2", levels: 2}, {name: "token7", levels: 2}, {name: "shop/", levels: 3}, {name: "primary", levels: 2}}
}

// nameIn returns the name of the warning that a message is about, or "".
func (s historyStatus) nameIn(message string) string {
	for _, w := range s {
		if strings.Contains(message, w.name) {
			return w.name
		}
	}
	return ""
}

// change may start or end some warnings, and makes the cell report them. The texts of lasting warnings change too.
func (s historyStatus) change(random *rand.Rand, cell *memcell.Node) {
	for _, w := range s {
		if random.IntN(12) == 0 {
			w.level = random.IntN(w.levels)
		}
	}
	status := &api.StatusResponse{Leader: "node1", JobWarnings: []*api.Look{{What: "job", Name: "job0", Text: "not to be sent twice"}}}
	if node := s[0]; node.level > 0 {
		status.Looks = []*api.Look{{What: "node", Name: node.name, Spare: random.Uint64N(2)}}
	}
	if token := s[1]; token.level > 0 {
		status.Expiring = []*api.RightsCredential{{Id: token.name, Identity: "ann", ExpiresInMs: 1000}}
	}
	if quota := s[2]; quota.level > 0 {
		used := &api.RightsAmounts{Keys: uint64(90 + 5*quota.level)}
		status.Quotas = []*api.RightsQuota{{Identity: quota.name, Limits: &api.RightsAmounts{Keys: 100}, Used: used}}
	}
	if election := s[3]; election.level > 0 {
		failing := &api.Look{What: "election", Name: election.name, Text: election.name + " keeps failing"}
		status.JobWarnings = append(status.JobWarnings, failing)
	}
	cell.Set(status)
}

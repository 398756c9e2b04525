package crontab

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	modelSeeds     = flag.Int("seeds", 0, "the number of random histories; 0 for the default of the tier")
	firstModelSeed = flag.Int("from", 0, "the seed of the first random history")
)

const (
	historyLength = 3 * time.Hour
	// The model samples monitoring and makes its changes at seconds 5, 15, 25 and so on, and so never races with a due time.
	sampleInterval = 10 * time.Second
)

// TestMonitoringMatchesLedgerInRandomHistories drives real schedulers, calls and summaries through edits, canaries, restarts, outages,
// pauses and faults. The ledger has the rules. A seed fixes the history, but not which replica wins a race.
func TestMonitoringMatchesLedgerInRandomHistories(t *testing.T) {
	seeds := *modelSeeds
	switch {
	case seeds > 0:
	case tier.Includes(tier.CI):
		seeds = 100
	default:
		seeds = 12
	}
	for seed := *firstModelSeed; seed < *firstModelSeed+seeds; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				m := &model{cluster: c, rand: rand.New(rand.NewPCG(uint64(seed), 0))}
				m.run()
			})
		})
	}
}

// modelLine is a version of the job's line.
type modelLine struct {
	modelSchedule
	grace, retryDelay        time.Duration
	retries, atMost, command string
}

// modelSchedule is due whenever the minute of its time zone, divided by every, leaves the remainder offset.
type modelSchedule struct {
	every, offset int
	zone          string
}

// isDue restates the schedule, so that the ledger does not depend on the evaluator under test.
func (s modelSchedule) isDue(sinceMidnight time.Duration) bool {
	minute := int(sinceMidnight/time.Minute) + map[string]int{"Asia/Kathmandu": 5*60 + 45}[s.zone]
	return minute%s.every == s.offset
}

func (s modelSchedule) period() time.Duration { return time.Duration(s.every) * time.Minute }

func (l modelLine) text() string {
	return line(fmt.Sprintf("job --tz=%s --grace=%v --retry-delay=%v %s %s", l.zone, l.grace, l.retryDelay, l.retries, l.atMost),
		fmt.Sprintf("%d-59/%d * * * *", l.offset, l.every), l.command)
}

// model generates one history, and tells the ledger what it does.
type model struct {
	ledger
	rand    *rand.Rand
	current modelLine // the line of the latest deployment
	pending []delayedChange
}

type delayedChange struct {
	at    time.Duration
	apply func()
}

func pick[T any](m *model, values ...T) T { return values[m.rand.IntN(len(values))] }

func (m *model) run() {
	m.current = modelLine{modelSchedule: modelSchedule{pick(m, 10, 30), 0, "UTC"}, grace: 3 * time.Minute, command: "2s 0"}
	m.now = sampleInterval / 2
	m.cluster.advanceTo(m.now.String())
	for range pick(m, 1, 2) {
		m.start(m.current)
	}
	for m.now < historyLength {
		m.now += sampleInterval
		m.cluster.advanceTo(m.now.String())
		m.check()
		if i := slices.IndexFunc(m.pending, func(c delayedChange) bool { return c.at <= m.now }); i >= 0 {
			m.pending[i].apply()
			m.pending = slices.Delete(m.pending, i, i+1)
		} else if m.rand.IntN(60) == 0 {
			pick(m, m.deploy, m.deploy, m.deploy, m.addCanary, m.restart, m.startOutage, m.pause, m.startFault, m.startFault, m.breakFile)()
		}
	}
}

// later makes a change after a random time.
func (m *model) later(apply func()) {
	longest := pick(m, 2*time.Minute, 10*time.Minute, 30*time.Minute)
	m.pending = append(m.pending, delayedChange{m.now + time.Duration(m.rand.Int64N(int64(longest))), apply})
}

// edit returns the current line with one change.
func (m *model) edit() modelLine {
	l := m.current
	switch m.rand.IntN(9) {
	case 0, 1:
		l.every, l.offset = pick(m, 10, 20, 30), pick(m, 0, 3, 7)
	case 2:
		l.zone = pick(m, "UTC", "Asia/Kathmandu")
	case 3, 4:
		l.grace = pick(m, time.Minute, 3*time.Minute, 8*time.Minute)
	case 5:
		l.retries, l.retryDelay = pick(m, "", "--retry", "--attempts=2", "--attempts=3"), pick(m, 0, 90*time.Second)
	case 6:
		l.atMost = pick(m, "", "--at-most=1m")
	default:
		l.command = pick(m, "2s 0", "2s 0", "2m 0", "14m 0", "2s 3", "2m 3")
	}
	return l
}

func (m *model) start(l modelLine) *modelReplica {
	r := &modelReplica{fakeReplica: m.cluster.startReplica(fmt.Sprint("r", len(m.cluster.replicas)), l.text(), 0)}
	m.live = append(m.live, r)
	m.noteLoad(r, l)
	return r
}

// stop kills a replica or asks it to stop, unless it has already stopped.
func (m *model) stop(r *modelReplica) {
	isKill := pick(m, false, false, true)
	if !slices.Contains(m.live, r) {
		return
	}
	m.noteStop(r, isKill)
	if isKill {
		r.kill()
	} else {
		r.signal(syscall.SIGTERM)
	}
}

func (m *model) deploy() {
	m.current = m.edit()
	for _, r := range m.live {
		r.reload(m.current.text())
		m.noteLoad(r, m.current)
	}
	if pick(m, false, true) { // Only a missing run shows whether an edit has reached monitoring.
		m.later(m.startOutage)
	}
}

func (m *model) addCanary() {
	trial := m.current
	trial.every = 10 // A canary often runs the job more frequently.
	canary := m.start(pick(m, trial, m.edit()))
	m.later(func() { m.stop(canary) })
}

func (m *model) restart() {
	for _, r := range slices.Clone(m.live[:min(len(m.live), pick(m, 1, 3))]) {
		m.stop(r)
		m.later(func() { m.start(m.current) })
	}
}

func (m *model) startOutage() {
	set := func(err error) {
		m.logf("the cluster's error is %v", err)
		m.cluster.set(func() { m.cluster.readErr = err })
	}
	set(sdk.ErrUnreachable)
	m.later(func() { set(nil) })
}

func (m *model) pause() {
	length := pick(m, 0, 4*time.Minute)
	if m.now <= m.pausedUntil {
		return
	}
	m.logf("pause for %v", length)
	m.cluster.edit("job", func(r *once.Record) { jobrecord.StartPause(r, time.Now(), length, "ops", "") })
	m.pausedFrom, m.pausedUntil = m.now, m.now+length
	if length == 0 {
		m.pausedUntil = 2 * historyLength
		m.later(func() {
			m.logf("resume")
			m.cluster.edit("job", func(r *once.Record) {
				jobrecord.EndPause(r, time.Now(), r.Last() != nil && m.cluster.holders["job"] == r.Last().Token)
			})
			m.pausedUntil = m.now
		})
	}
}

func (m *model) startFault() {
	affected := slices.Clone(m.live[:min(len(m.live), pick(m, 1, 3))])
	set := func(f fault) {
		for _, r := range affected {
			m.logf("the fault of %s is %q", r.name, f)
			r.setFault(f)
		}
	}
	set(pick(m, commandFails, callRejected, allRejected, startFails))
	m.later(func() { set("") })
}

func (m *model) breakFile() {
	if len(m.live) == 0 {
		return
	}
	r := pick(m, m.live...)
	set := func(isRejected bool) {
		m.logf("%s rejects its file: %t", r.name, isRejected)
		m.cluster.set(func() { r.isRejected = isRejected })
	}
	set(true)
	m.later(func() { set(false) })
}

func (l modelLine) String() string { return strings.Join(strings.Fields(l.text()), " ") }

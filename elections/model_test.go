package elections

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// model is a simple reference implementation of Table: one list of all candidates in order of acceptance, which every
// operation scans.
type model struct {
	all   []*modelCandidate
	order int
	token locks.Token
	led   map[locks.Name]*modelElection
}

type modelElection struct {
	term    uint64
	leader  *modelCandidate
	last    locks.Tenure
	tenures []Tenure // the past tenures and the current tenure

	delayed   sessions.Time   // no candidate leads before this time; 0 means no delay
	lockDelay sessions.Time   // the end of the lock delay; before delayed if Min closes the election longer
	successor *modelCandidate // the candidate that leads after the delay, unless the candidate has left
}

type modelCandidate struct {
	Request
	order             int
	campaigned, began sessions.Time
	deadline          sessions.Time
	token             locks.Token
	predecessor       locks.Tenure
	unused            bool // the candidacy was cancelled before the caller led
}

func (c *modelCandidate) rank() int64 {
	return int64(c.campaigned) - int64(c.Priority)*int64(c.Aging)
}

func (m *model) electionByName(n locks.Name) *modelElection {
	if m.led[n] == nil {
		m.led[n] = &modelElection{}
	}
	return m.led[n]
}

// sortedWaiters returns the waiting candidates in queue order.
func (m *model) sortedWaiters(n locks.Name) []*modelCandidate {
	var l []*modelCandidate
	for _, c := range m.all {
		if c.Name == n && c.token == 0 {
			l = append(l, c)
		}
	}
	slices.SortStableFunc(l, func(a, b *modelCandidate) int { return int(a.rank()/1000 - b.rank()/1000) })
	return l
}

// findChallenger returns the candidate that would pre-empt a leader with the given priority, or nil.
func (m *model) findChallenger(n locks.Name, priority int) (best *modelCandidate) {
	for _, c := range m.sortedWaiters(n) {
		if c.Preempt && c.Priority > priority && (best == nil || c.Priority > best.Priority) {
			best = c
		}
	}
	return best
}

func (m *model) beginTenure(c *modelCandidate, now sessions.Time, revision uint64) {
	e := m.electionByName(c.Name)
	m.token++
	e.term++
	c.token, c.began, c.predecessor = m.token, now, e.last
	c.deadline = 0
	if c.Max > 0 {
		c.deadline = now + c.Max
	}
	e.leader, e.successor = c, nil
	e.tenures = append(e.tenures, Tenure{
		Term: e.term, Token: c.token, Session: c.ID.Session, From: revision, Since: int64(now / sessions.Millisecond), Value: c.Value,
	})
}

// electNext makes the next candidate the leader if the election has no leader and no delay is running.
func (m *model) electNext(n locks.Name, now sessions.Time, revision uint64) {
	e := m.electionByName(n)
	if e.leader != nil || e.delayed != 0 {
		return
	}
	queue := m.sortedWaiters(n)
	if len(queue) == 0 {
		return
	}
	c := queue[0]
	if slices.Contains(queue, e.successor) {
		c = e.successor
	}
	if d := m.findChallenger(n, c.Priority); d != nil && c.Tenure == 0 {
		c = d
	}
	m.beginTenure(c, now, revision)
}

// handOver replaces the leader with a candidate, immediately or after the leader's lock delay.
func (m *model) handOver(from, to *modelCandidate, now sessions.Time, revision uint64) {
	m.removeCandidate(from, locks.Transferred, now, revision)
	if e := m.electionByName(from.Name); e.delayed != 0 {
		e.successor = to
		return
	}
	m.beginTenure(to, now, revision)
}

// agingInterval returns the aging interval of an election, or 0 if the election has no aging.
func (m *model) agingInterval(n locks.Name) sessions.Duration {
	for _, c := range m.all {
		if c.Name == n {
			return c.Aging
		}
	}
	return 0
}

// removeCandidate ends a candidacy.
func (m *model) removeCandidate(c *modelCandidate, why locks.EndReason, now sessions.Time, revision uint64) {
	m.all = slices.DeleteFunc(m.all, func(d *modelCandidate) bool { return d == c })
	if c.token == 0 {
		return
	}
	e := m.electionByName(c.Name)
	e.leader = nil
	if !c.unused {
		e.last = locks.Tenure{Token: c.token, Session: c.ID.Session, Ended: why, Value: string(c.Value)}
	}
	if why != locks.Released && c.Delay > 0 {
		e.delayed = now + c.Delay
	}
	e.lockDelay = max(e.delayed, now)
	if why != locks.Broken && !c.unused && c.began+c.Min > now {
		e.delayed = max(e.delayed, c.began+c.Min)
	}
	t := &e.tenures[len(e.tenures)-1]
	t.To, t.Until, t.Ended, t.Value = revision, int64(now/sessions.Millisecond), why, c.Value
}

// nextDeadline returns the next timed event. At equal times, a pre-emption comes first, then the end of a delay, then the
// end of a wait or of a tenure.
func (m *model) nextDeadline() (at sessions.Time, preempted, timedOut *modelCandidate, undelayed locks.Name) {
	at = 1 << 62
	for _, n := range testNames {
		l := m.electionByName(n).leader
		if l != nil && m.findChallenger(n, l.Priority) != nil && l.began+l.Tenure < at {
			at, preempted = l.began+l.Tenure, l
		}
	}
	for _, n := range testNames {
		if until := m.electionByName(n).delayed; until != 0 && until < at {
			at, preempted, undelayed = until, nil, n
		}
	}
	for _, c := range m.all {
		if c.deadline != 0 && c.deadline < at {
			at, preempted, timedOut, undelayed = c.deadline, nil, c, ""
		}
	}
	return at, preempted, timedOut, undelayed
}

func TestElectionTableMatchesModelUnderRandomOperations(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &modelHarness{storedTable: newStoredTable(modelLimits), t: rt, model: model{led: map[locks.Name]*modelElection{}}}
		w.level5 = w.drawIndex(3, "level") < 2
		for range rapid.IntRange(1, 120).Draw(rt, "steps") {
			switch w.drawIndex(19, "step") {
			default:
				w.campaign()
			case 0, 1:
				w.setValue()
			case 2, 3:
				w.endCandidacy()
			case 4, 5:
				w.transferLeadership()
			case 6:
				w.endSession()
			case 7, 8, 9:
				w.advanceTime()
			case 10:
				w.restartFromStore()
			case 11:
				w.dropFreeRecords()
			case 12:
				w.endDelay()
			case 13:
				w.endSurplus()
			}
			w.checkState()
		}
		w.checkObservedHistory()
	})
}

// TestPriorityAgingLetsLowestPriorityCandidateLeadEventually checks that aging prevents starvation. A later candidate can overtake an
// earlier candidate only if it arrives within as many aging intervals as its priority is higher.
func TestPriorityAgingLetsLowestPriorityCandidateLeadEventually(t *testing.T) {
	c := newStoredTable(locks.Limits{Claims: 1 << 20, ClaimsOfSession: 1 << 20, Waiters: 1 << 20})
	stand := func(id uint64, priority int) {
		c.applyAtNextRevision(func(at locks.Step) {
			_, _, err := c.table.Campaign(at, Request{
				ID: locks.ClaimID{Session: 1, Sequence: sessions.Sequence(id)}, Name: "a",
				Priority: priority, Aging: MinAging,
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
	stand(1, 0)
	stand(2, MinPriority)
	// Each second, a candidate with the highest priority arrives, and the current leader leaves.
	for i := range uint64(MaxPriority - MinPriority + 10) {
		c.now += MinAging
		stand(3+i, MaxPriority)
		e := c.table.Get("a")
		c.applyAtNextRevision(func(at locks.Step) { c.table.Cancel(at, e.Leader()) })
		if e.Leader().ID.Sequence == 2 {
			if i < MaxPriority-MinPriority-2 {
				t.Fatalf("the lowest-priority candidate led after %d aging intervals, want at least %d", i, MaxPriority-MinPriority-2)
			}
			return
		}
	}
	t.Fatalf("the lowest-priority candidate has not led after %d aging intervals", MaxPriority-MinPriority+10)
}

// TestLargestElectionRecordIsAtMost160KiB checks that the largest election record is far below the store's size limit.
func TestLargestElectionRecordIsAtMost160KiB(t *testing.T) {
	c := newStoredTable(locks.Limits{Claims: 9, ClaimsOfSession: 9, Waiters: 9})
	value := bytes.Repeat([]byte("v"), MaxValue)
	for s := range sessions.Sequence(2) {
		c.applyAtNextRevision(func(at locks.Step) {
			q := Request{ID: locks.ClaimID{Session: 1 << 62, Sequence: s + 1<<62}, Name: "a", Value: value}
			for i := range 15 {
				q.Labels = append(q.Labels, sessions.Label{Key: fmt.Sprintf("%02d", i), Value: fmt.Sprintf("%060d", i)})
			}
			if err := q.Labels.Check(); err != nil {
				t.Fatal(err)
			}
			if _, _, err := c.table.Campaign(at, q); err != nil {
				t.Fatal(err)
			}
		})
	}
	c.applyAtNextRevision(func(at locks.Step) { c.table.Cancel(at, c.table.Get("a").Leader()) })
	if n := len(c.store.records["a"]); n < 2*MaxValue || n > 160<<10 {
		t.Fatalf("the largest record has %d bytes, want %d bytes to 160 KiB", n, 2*MaxValue)
	}
}

// TestHistoryKeepsOnlyTheNewestTermsUpToItsLimit checks that the history's limit caps its memory use, whatever the history contains.
func TestHistoryKeepsOnlyTheNewestTermsUpToItsLimit(t *testing.T) {
	h := NewHistory(3)
	for i := range uint64(1000) {
		r := Record{Term: i + 1, Token: locks.Token(i + 1), Leader: &Leader{Revision: i + 2}}
		if i > 0 {
			r.Ended, r.Last = true, locks.Tenure{Token: locks.Token(i), Ended: locks.Released}
		}
		h.Add(&r, i+2, 0)
		if len(h.tenures) > 6 {
			t.Fatalf("a history with a limit of 3 stores %d terms, want at most 6", len(h.tenures))
		}
	}
	l := h.Tenures()
	if len(l) != 3 {
		t.Fatalf("the history has %d terms (%+v), want 3", len(l), l)
	}
	if l[0].Term != 998 || l[2].Term != 1000 {
		t.Fatalf("the history has the terms %d to %d, want 998 to 1000", l[0].Term, l[2].Term)
	}
	if l[1].To != l[2].From {
		t.Fatalf("the previous term ends at revision %d, want %d, where the current one starts", l[1].To, l[2].From)
	}
	if l[2].To != 0 {
		t.Fatalf("the current term ends at revision %d, want no end", l[2].To)
	}
}

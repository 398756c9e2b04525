package machine

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// loadElectionRecord reads the record of a leaderless election from the store.
func (g *grantTables) loadElectionRecord(n locks.Name) (elections.Record, bool) {
	rec, ok := g.store.Get(store.Elections, string(n))
	if !ok {
		return elections.Record{}, false
	}
	r, err := elections.ReadRecord([]byte(rec.Value))
	if err != nil {
		panic(fmt.Sprintf("machine: the record of election %q: %v", n, err))
	}
	return r, true
}

// electionSink writes the changes of the election table to the store and to the output.
type electionSink grantTables

func (s *electionSink) Election(e *elections.Election) {
	r := e.Record()
	if owners := (*grantTables)(s).sessionOwnerFunc(); owners != nil && r.Leader != nil {
		r.Leader.Identity = owners(r.Leader.Claim.Session)
	}
	s.rowBuf = r.Append(s.rowBuf[:0])
	if _, err := s.tx.Put(store.Elections, string(e.Name), s.rowBuf, 0); err != nil {
		panic(fmt.Sprintf("machine: the record of election %q: %v", e.Name, err)) // cannot happen: the record's size is limited
	}
}

func (s *electionSink) Granted(c *elections.Candidate) {
	s.out.Events = append(s.out.Events, Event{
		Kind: ClaimGranted, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: c.Revision,
		Reply: &Reply{Revision: c.Revision, Claim: (*grantTables)(s).candidacyState(c)},
	})
}

func (s *electionSink) Queue(order uint64, row []byte) {
	s.tx.Set(tableCandidate, s.rowKey(order), row)
}
func (s *electionSink) Settle(order uint64) { s.tx.Unset(tableCandidate, s.rowKey(order)) }

func (g *grantTables) candidacyState(c *elections.Candidate) *ClaimState {
	d := &ClaimState{ID: c.ID, Granted: c.Granted(), Election: true, Delay: c.Delay}
	d.Names = append(d.singleName[:0], c.Election)
	if d.Granted {
		d.Token, d.Revision, d.Since = c.Token, c.Revision, c.Since
		d.Term = g.elections.Get(c.Election).Term()
		d.Predecessor = c.Predecessor
	} else {
		d.Position = g.elections.Position(c)
	}
	d.setHoldLimits(c.Claim, g.now)
	return d
}

// expireElection handles the earliest election deadline: it ends a wait, a leadership or a delay, or lets the next candidate
// preempt the leader.
func (g *grantTables) expireElection() {
	var preempted, expired *elections.Candidate
	g.inRevision(func(at locks.Step) { preempted, expired = g.elections.Expire(at) })
	g.notifyPreempted(preempted)
	if expired != nil {
		g.notifyExpired(kindCampaign, expired.Claim, "the candidate did not lead before its wait ended")
	}
}

// notifyPreempted tells the leader c that another candidate has preempted it. It does nothing if c is nil.
func (g *grantTables) notifyPreempted(c *elections.Candidate) {
	if c != nil {
		g.notifyLeadershipEnded(c, ClaimTransferred, "a candidate of higher priority leads now", nil)
	}
}

// notifyLeadershipEnded tells a leader that its tenure ended without its request.
func (g *grantTables) notifyLeadershipEnded(c *elections.Candidate, code Code, what string, note *locks.Note) {
	g.notifyClaimEnded(kindCampaign, c.Claim, Reply{
		Code: code, Revision: g.store.Revision(), Token: c.Token, Operator: note,
		Message: fmt.Sprintf("election %q, token %d: %s", c.Election, c.Token, what),
	})
}

// recreateElections gives the records of elections a new create revision, from which observers
// learn that terms may repeat.
func (g *grantTables) recreateElections() {
	var all []store.Record
	g.store.Visit(store.Query{Space: store.Elections, End: store.Everything}, func(r store.Record) bool {
		all = append(all, r)
		return true
	})
	if len(all) == 0 {
		return
	}
	g.tx.BeginRevision(g.wallMillis)
	for _, r := range all {
		g.tx.Delete(store.Elections, r.Key)
		if _, err := g.tx.Put(store.Elections, r.Key, []byte(r.Value), 0); err != nil {
			panic(fmt.Sprintf("machine: the record of election %q: %v", r.Key, err)) // cannot happen: the same record was stored before
		}
	}
	g.tx.EndRevision()
	g.tx.Jump(g.store.Revision())
}

// rebuildElections reconstructs the election table from the rows of the store.
func (g *grantTables) rebuildElections(order uint64, lost []*locks.LostGrant) (err error) {
	restorer := elections.NewRestorer(g.elections, g.now, int(g.store.Len(store.Elections)))
	restorer.Amend = g.applyMinHoldBreak
	restorer.Lost(lost)
	g.store.Visit(store.Query{Space: store.Elections, End: store.Everything}, func(rec store.Record) bool {
		err = restorer.Election(locks.Name(strings.Clone(rec.Key)), []byte(rec.Value))
		return err == nil
	})
	if err != nil {
		return err
	}
	if err := g.eachRow(tableCandidate, restorer.Candidate); err != nil {
		return err
	}
	return restorer.Finish(order)
}

// The methods below read elections, and must not be called between Begin and Commit.

// Elections returns the table of elections that have a leader or a running delay. The caller must not modify it.
func (g *grantTables) Elections() *elections.Table { return g.elections }

// ElectionView is the current state of an election, for display.
type ElectionView struct {
	Name       locks.Name
	Record     elections.Record
	Create     uint64             // revision at which the election's record was created
	Mod        uint64             // revision of the record's latest change
	Preempt    sessions.Time      // when the leader will be preempted unless something changes; 0 if never
	Lost       *locks.LostGrant   // the former leader, if it keeps its place
	Waiting    int                // the number of waiting candidates that can be elected
	Aside      int                // the number of further candidates, which are set aside
	Candidates []WaitingCandidate // the first waiting candidates, in queue order; the candidates that are set aside come last
}

// WaitingCandidate is a waiting candidate with its position in the queue.
type WaitingCandidate struct {
	*elections.Candidate
	Position  int // 1 is next
	Effective int // the priority including the bonus for waiting

	Preemptor *elections.Candidate // see [elections.Election.Preemptor]; may be nil
}

// Election returns the named election with at most the given number of waiting candidates. ok is false if the election never had
// a leader, or if its record was compacted away.
func (g *grantTables) Election(n locks.Name, candidates int) (v ElectionView, ok bool) {
	rec, ok := g.store.Get(store.Elections, string(n))
	if !ok {
		return ElectionView{}, false
	}
	return g.ElectionOf(rec, candidates)
}

// ElectionOf is like Election, for a current election record that the caller has already read from the store.
func (g *grantTables) ElectionOf(rec store.Record, candidates int) (v ElectionView, ok bool) {
	v, ok = ReadElection(rec)
	g.applyMinHoldBreak(&v.Record)
	e := g.elections.Get(v.Name)
	v.Record.Stopping = 0
	if !ok {
		return v, false
	}
	v.Aside = g.elections.Aside(v.Name)
	if e != nil {
		for _, lost := range e.Lost() {
			v.Lost, v.Record.Stopping = lost, lost.Until()
		}
		v.Waiting = e.WaitingCount()
		if at, ok := e.Preemption(); ok {
			v.Preempt = at
		}
	}
	if candidates <= 0 {
		return v, true
	}
	g.elections.Candidates(v.Name, func(c *elections.Candidate) bool {
		w := WaitingCandidate{Candidate: c, Position: len(v.Candidates) + 1, Effective: c.Effective(g.now)}
		if e != nil {
			w.Preemptor = e.Preemptor(c)
		}
		v.Candidates = append(v.Candidates, w)
		return len(v.Candidates) < candidates
	})
	return v, true
}

// ReadElection builds an ElectionView from a record alone, without candidates. The record may be from an earlier revision.
func ReadElection(rec store.Record) (v ElectionView, ok bool) {
	r, err := elections.ReadRecord([]byte(rec.Value))
	if err != nil {
		return ElectionView{}, false
	}
	return ElectionView{Name: locks.Name(rec.Key), Record: r, Create: rec.Create, Mod: rec.Mod}, true
}

// Candidacies lists the candidacies of a session, waiting and leading, in order
// of acceptance.
func (g *grantTables) Candidacies(id sessions.ID) []*ClaimState {
	var l []*ClaimState
	g.elections.ForEachCandidacy(id, func(c *elections.Candidate) { l = append(l, g.candidacyState(c)) })
	return l
}

package machine

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// recallElection returns what the store has of an election without a leader.
func (g *grants) recallElection(n locks.Name) (elections.Record, bool) {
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

// electionSink writes what a step changed of the elections.
type electionSink grants

func (s *electionSink) Election(e *elections.Election) {
	r := e.Record()
	if owners := (*grants)(s).owners(); owners != nil && r.Leader != nil {
		r.Leader.Identity = owners(r.Leader.Claim.Session)
	}
	s.row = r.Append(s.row[:0])
	if _, err := s.tx.Put(store.Elections, string(e.Name), s.row, 0); err != nil {
		panic(fmt.Sprintf("machine: the record of election %q: %v", e.Name, err)) // its size is bounded
	}
}

func (s *electionSink) Granted(c *elections.Candidate) {
	s.out.Events = append(s.out.Events, Event{
		Kind: ClaimGranted, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: c.Revision,
		Reply: &Reply{Revision: c.Revision, Claim: (*grants)(s).candidacy(c)},
	})
}

func (s *electionSink) Queue(order uint64, row []byte) { s.tx.Set(tableCandidate, s.key(order), row) }
func (s *electionSink) Settle(order uint64)            { s.tx.Unset(tableCandidate, s.key(order)) }

// candidacy returns the state of a candidate.
func (g *grants) candidacy(c *elections.Candidate) *Claimed {
	d := &Claimed{ID: c.ID, Granted: c.Granted(), Election: true, Delay: c.Delay}
	d.Names = append(d.one[:0], c.Election)
	if d.Granted {
		d.Token, d.Revision, d.Since = c.Token, c.Revision, c.Since
		d.Term = g.elections.Get(c.Election).Term()
		d.Predecessor = c.Predecessor
	} else {
		d.Position = g.elections.Position(c)
	}
	d.bound(c.Claim, g.now)
	return d
}

// expireElection ends the wait, leadership or delay of an election that is due first, or lets the
// next candidate pre-empt its leader.
func (g *grants) expireElection() {
	var preempted, expired *elections.Candidate
	g.change(func(at locks.Step) { preempted, expired = g.elections.Expire(at) })
	g.preempted(preempted)
	if expired != nil {
		g.expired(kindCampaign, expired.Claim, "the candidate did not lead before its wait ended")
	}
}

// preempted notifies a leader, if there is one, that a candidate ended its tenure.
func (g *grants) preempted(c *elections.Candidate) {
	if c != nil {
		g.leaderOver(c, ClaimTransferred, "a candidate of higher priority leads now", nil)
	}
}

// leaderOver notifies a leader that its tenure ended without its request.
func (g *grants) leaderOver(c *elections.Candidate, code Code, what string, note *locks.Note) {
	g.claimOver(kindCampaign, c.Claim, Reply{
		Code: code, Revision: g.store.Revision(), Token: c.Token, Operator: note,
		Message: fmt.Sprintf("election %q, token %d: %s", c.Election, c.Token, what),
	})
}

// recreateElections gives the records of elections a new create revision, from which observers
// learn that terms may repeat.
func (g *grants) recreateElections() {
	var all []store.Record
	g.store.Visit(store.Query{Space: store.Elections, End: store.Everything}, func(r store.Record) bool {
		all = append(all, r)
		return true
	})
	if len(all) == 0 {
		return
	}
	g.tx.BeginRevision(g.millis)
	for _, r := range all {
		g.tx.Delete(store.Elections, r.Key)
		if _, err := g.tx.Put(store.Elections, r.Key, []byte(r.Value), 0); err != nil {
			panic(fmt.Sprintf("machine: the record of election %q: %v", r.Key, err)) // it was written before
		}
	}
	g.tx.EndRevision()
	g.tx.Jump(g.store.Revision())
}

// rebuildElections makes the table of elections from the rows of the store.
func (g *grants) rebuildElections(order uint64) (err error) {
	restorer := elections.NewRestorer(g.elections, g.now, int(g.store.Len(store.Elections)))
	restorer.Amend = g.shortenDelay
	g.store.Visit(store.Query{Space: store.Elections, End: store.Everything}, func(rec store.Record) bool {
		err = restorer.Election(locks.Name(rec.Key), []byte(rec.Value))
		return err == nil
	})
	if err != nil {
		return err
	}
	if err := g.rows(tableCandidate, restorer.Candidate); err != nil {
		return err
	}
	return restorer.Finish(order)
}

// What follows reads the elections between two Commits.

// Elections is the table of elections that are led or delayed, to be read only.
func (g *grants) Elections() *elections.Table { return g.elections }

// ElectionView is an election as it is now.
type ElectionView struct {
	Name     locks.Name
	Record   elections.Record
	Create   uint64        // revision of its first leader, since it was last forgotten
	Mod      uint64        // revision of its newest change
	Preempt  sessions.Time // the leader will be pre-empted then, unless something changes; 0: no candidate wants to
	Waiting  int           // candidates that wait
	Standing []Standing    // the first of them
}

// Standing is a candidate that waits.
type Standing struct {
	*elections.Candidate
	Position  int // 1 for the next
	Effective int // its priority with what it has gained by waiting
}

// Election returns an election with a limited number of its waiting candidates. ok is false
// if it never had a leader, or is forgotten.
func (g *grants) Election(n locks.Name, candidates int) (v ElectionView, ok bool) {
	rec, ok := g.store.Get(store.Elections, string(n))
	if !ok {
		return ElectionView{}, false
	}
	return g.ElectionOf(rec, candidates)
}

// ElectionOf is Election for a record of the space of elections that was read
// from the store as it is now.
func (g *grants) ElectionOf(rec store.Record, candidates int) (v ElectionView, ok bool) {
	v, ok = ReadElection(rec)
	g.shortenDelay(&v.Record)
	e := g.elections.Get(v.Name)
	if !ok || e == nil {
		return v, ok
	}
	v.Waiting = e.Waiting()
	if at, ok := e.Preemption(); ok {
		v.Preempt = at
	}
	if candidates <= 0 {
		return v, true
	}
	g.elections.Candidates(e, func(c *elections.Candidate) bool {
		v.Standing = append(v.Standing, Standing{c, len(v.Standing) + 1, c.Effective(g.now)})
		return len(v.Standing) < candidates
	})
	return v, true
}

// ReadElection shows an election by its record alone, which may be one of an
// earlier revision.
func ReadElection(rec store.Record) (v ElectionView, ok bool) {
	r, err := elections.ReadRecord([]byte(rec.Value))
	if err != nil {
		return ElectionView{}, false
	}
	return ElectionView{Name: locks.Name(rec.Key), Record: r, Create: rec.Create, Mod: rec.Mod}, true
}

// Candidacies lists the candidacies of a session, waiting and leading, in order
// of acceptance.
func (g *grants) Candidacies(id sessions.ID) []*Claimed {
	var l []*Claimed
	g.elections.Of(id, func(c *elections.Candidate) { l = append(l, g.candidacy(c)) })
	return l
}

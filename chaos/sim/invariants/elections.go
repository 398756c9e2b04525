package invariants

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
)

// ElectionChecker checks that an election has one leader at a time, that its terms increase by one, and that a leader's
// acknowledged requests take effect. It must follow PredecessorChecker.
type ElectionChecker struct {
	predecessors *PredecessorChecker
	tenures      map[locks.Name][]tenure // all leaders of each election, in order
}

// tenure describes one leader, according to the records of its election.
type tenure struct {
	create   uint64 // the revision that created the election's record
	revision uint64
	term     uint64
	token    locks.Token
	value    string // the leader's newest value
	over     bool
	unused   bool // whether the grant was cancelled, so that the next leader inherits its predecessor
}

// NewElectionChecker returns a checker for an empty log.
func NewElectionChecker(predecessors *PredecessorChecker) *ElectionChecker {
	return &ElectionChecker{predecessors: predecessors, tenures: map[locks.Name][]tenure{}}
}

// Check implements [Checker].
func (c *ElectionChecker) Check(e *AppliedEntry) error {
	for i := range e.Output.Changes {
		change := &e.Output.Changes[i]
		if change.Space != store.Elections {
			continue
		}
		r, err := elections.ReadRecord([]byte(change.Record.Value))
		if err == nil {
			err = c.checkRecord(change.Record, r)
		}
		if err != nil {
			return fmt.Errorf("%s at revision %d: %w", change.Record.Key, change.Revision(), err)
		}
		if !change.Deleted && r.Ended && c.predecessors.unused[r.Last.Token] {
			c.markUnused(locks.Name(change.Record.Key), r.Last.Token)
		}
	}
	for r := range e.validResponses {
		switch r.Op.(type) {
		case *machine.Proclaim, *machine.Resign, *machine.Transfer:
			if !r.isSessionRequest() || !r.succeeded() || r.isRetry || r.confirmsStop {
				continue
			}
			if err := checkLeaderRequest(r.Op, r.Reply, e.Output.Changes); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckGrant compares the term and predecessor that a new leader received with the records of its election.
func (c *ElectionChecker) CheckGrant(g *machine.ClaimState) error {
	list := c.tenures[g.Names[0]]
	i := slices.IndexFunc(list, func(t tenure) bool { return t.token == g.Token })
	if i < 0 {
		return fmt.Errorf("leads %s with token %d by its answer, and no record has that token", g.Names[0], g.Token)
	}
	if list[i].term != g.Term {
		return fmt.Errorf("leads %s in term %d by its answer, and in term %d by the record", g.Names[0], g.Term, list[i].term)
	}
	var want tenure // the last leader that was not cancelled
	for _, earlier := range list[:i] {
		if earlier.create == list[i].create && !earlier.unused {
			want = earlier
		}
	}
	if p := g.Predecessor; want.token != p.Token || want.value != p.Value {
		return fmt.Errorf("received the predecessor %+v, which was %+v", p, want)
	}
	return nil
}

// checkRecord compares a new record of an election with the previous leader. as is the stored form of r.
func (c *ElectionChecker) checkRecord(as store.Record, r elections.Record) error {
	n := locks.Name(as.Key)
	list := c.tenures[n]
	var last *tenure
	if len(list) > 0 && list[len(list)-1].create == as.Create {
		last = &list[len(list)-1]
	}
	if r.Ended {
		if last == nil || last.over || r.Last.Token != last.token || string(r.Last.Value) != last.value {
			return errors.New("a tenure ended that was not the last one")
		}
		last.over = true
	}
	switch {
	case r.Leader == nil:
		if !r.Ended {
			return errors.New("there is no leader, and no tenure ended")
		}
		return nil
	case last != nil && last.term == r.Term: // a proclamation
		if last.over || r.Token != last.token || r.Leader.Revision != last.revision {
			return errors.New("two leaders have one term")
		}
		last.value = string(r.Leader.Value)
		return nil
	case r.Leader.Revision != as.Mod:
		return errors.New("a leader has no record of its beginning")
	case last != nil && (r.Term != last.term+1 || r.Token <= last.token || !last.over || r.Last.Token != last.token):
		return errors.New("a leader did not follow the one before")
	case last == nil && (r.Term != 1 || as.Create != as.Mod):
		return errors.New("the first leader has another term than 1")
	case last == nil && len(list) > 0 && !list[len(list)-1].over:
		return errors.New("the record of an election is gone while it has a leader")
	}
	c.tenures[n] = append(list, tenure{
		create: as.Create, revision: as.Mod, term: r.Term, token: r.Token, value: string(r.Leader.Value),
	})
	return nil
}

// markUnused records that the tenure with token t ended without being used.
func (c *ElectionChecker) markUnused(n locks.Name, t locks.Token) {
	for i := len(c.tenures[n]) - 1; i >= 0 && c.tenures[n][i].token >= t; i-- {
		c.tenures[n][i].unused = c.tenures[n][i].token == t
	}
}

// checkLeaderRequest checks the effect of a leader's successful request. A new value must be in the election's record with the
// leader's token, and a leader that resigned or handed over must no longer lead.
func checkLeaderRequest(op machine.Op, p machine.Reply, changes []store.Event) error {
	var as machine.Leadership
	var value []byte
	delayed := false // it had ended before
	switch o := op.(type) {
	case *machine.Proclaim:
		as, value = o.Leadership, o.Value
	case *machine.Resign:
		as, delayed = o.Leadership, bool(o.Ended)
	case *machine.Transfer:
		as = o.Leadership
	}
	for i := range changes {
		e := &changes[i]
		if e.Space != store.Elections || e.Revision() != p.Revision || locks.Name(e.Record.Key) != as.Name {
			continue
		}
		r, err := elections.ReadRecord([]byte(e.Record.Value))
		switch {
		case err != nil:
			return err
		case value == nil && ((!r.Ended && !delayed) || r.Last.Token != as.Token):
			return fmt.Errorf("token %d resigned or handed over, and the tenure of token %d ended", as.Token, r.Last.Token)
		case value != nil && (r.Leader == nil || r.Token != as.Token || !bytes.Equal([]byte(r.Leader.Value), value)):
			return fmt.Errorf("%q was proclaimed with token %d, and not by the leader, who has token %d", value, as.Token, r.Token)
		}
		return nil
	}
	return fmt.Errorf("a request with token %d was acknowledged, and revision %d did not do it", as.Token, p.Revision)
}

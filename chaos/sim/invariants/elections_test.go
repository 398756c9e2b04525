package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestElectionCheckerDetectsInvalidLeaderSuccession(t *testing.T) {
	as := func(create, mod uint64) store.Record { return store.Record{Key: "e", Create: create, Mod: mod} }
	lead := func(term, token, since uint64) elections.Record {
		return elections.Record{Term: term, Token: locks.Token(token), Leader: &elections.Leader{Revision: since}}
	}
	next := lead(2, 8, 6)
	next.Ended, next.Last = true, locks.Tenure{Token: 5}
	for _, x := range []struct {
		what   string
		second elections.Record
		broken bool
	}{
		{"the next leader", next, false},
		{"two leaders", lead(2, 8, 6), true},
		{"the same term", func() elections.Record {
			r := next
			r.Term = 1
			return r
		}(), true},
		{"a term left out", func() elections.Record {
			r := next
			r.Term = 3
			return r
		}(), true},
		{"a smaller token", func() elections.Record {
			r := next
			r.Token = 4
			return r
		}(), true},
		{"another predecessor", func() elections.Record {
			r := next
			r.Last.Token = 3
			return r
		}(), true},
	} {
		l := NewElectionChecker(nil)
		if err := l.checkRecord(as(5, 5), lead(1, 5, 5)); err != nil {
			t.Fatalf("the checker found a violation for the first leader, want none: %v", err)
		}
		if err := l.checkRecord(as(5, 6), x.second); (err != nil) != x.broken {
			t.Errorf("%s: checkRecord returned the error %v, want %s", x.what, err, describeVerdict(x.broken))
		}
	}
}

func TestElectionCheckerDetectsAcknowledgedRequestWithoutEffect(t *testing.T) {
	record := func(r elections.Record) []store.Event {
		if r.Leader != nil {
			r.Leader.Aging = sessions.Second
		}
		text := r.Append(nil)
		return []store.Event{{Space: store.Elections, Record: store.Record{Key: "e", Value: string(text), Create: 2, Mod: 3, Version: 2}}}
	}
	as := machine.Leadership{Name: "e", Token: 7}
	fine := machine.Reply{Revision: 3}
	said := record(elections.Record{Term: 1, Token: 7, Leader: &elections.Leader{Value: "v", Revision: 2}})
	gone := record(elections.Record{Term: 1, Token: 7, Ended: true, Last: locks.Tenure{Token: 7, Ended: locks.Released}})
	next := record(elections.Record{
		Term:   2,
		Token:  8,
		Leader: &elections.Leader{Revision: 3},
		Last:   locks.Tenure{Token: 7, Ended: locks.Broken},
	})
	proclaim := func(value string) machine.Op { return &machine.Proclaim{Leadership: as, Value: []byte(value)} }
	for _, x := range []struct {
		what    string
		op      machine.Op
		p       machine.Reply
		changes []store.Event
		sound   bool
	}{
		{"a proclamation", proclaim("v"), fine, said, true},
		{"a lost proclamation", proclaim("v"), fine, nil, false},
		{"another revision", proclaim("v"), machine.Reply{Revision: 4}, said, false},
		{"another value", proclaim("w"), fine, said, false},
		{"another token", &machine.Proclaim{
			Name: "e", Token: 6, Value: []byte("v"),
		}, fine, said, false},
		{"no leader", proclaim("v"), fine, gone, false},
		{"a resignation", &machine.Resign{Leadership: as}, fine, gone, true},
		{"a resignation without an effect", &machine.Resign{Leadership: as}, fine, said, false},
		{"the end of a delay", &machine.Resign{Leadership: as, Ended: true}, fine, next, true},
		{"a leader that handed over", &machine.Transfer{Leadership: as}, fine, gone, true},
		{"a transfer without an effect", &machine.Transfer{Leadership: as}, fine, said, false},
	} {
		if err := checkLeaderRequest(x.op, x.p, x.changes); (err == nil) != x.sound {
			t.Errorf("%s: checkLeaderRequest of %T returned the error %v, want %s", x.what, x.op, err, describeVerdict(!x.sound))
		}
	}
}

package sim

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func claimNumber(n int) locks.ClaimID { return locks.ClaimID{Session: sessions.ID(n), Sequence: 1} }

// TestPassingCheck checks that a claim may, and must, pass exactly the waiters that its caller blocks.
func TestPassingCheck(t *testing.T) {
	held := map[locks.Name][]locks.Holder{"a": {{Token: 1}}, "z": {{Token: 2}}}
	holders := func(n locks.Name) []locks.Holder { return held[n] }
	for name, test := range map[string]struct {
		ahead  [][]locks.Name
		under  locks.Token
		passes bool
	}{
		"blocked directly":         {[][]locks.Name{{"a", "c"}}, 1, true},
		"blocked through a waiter": {[][]locks.Name{{"a", "b"}, {"b", "c"}}, 1, true},
		"blocked by another grant": {[][]locks.Name{{"a", "c"}}, 2, false},
		"only the second blocked":  {[][]locks.Name{{"c", "z"}, {"a", "c"}}, 1, false},
	} {
		f := newFirstCome()
		accept := func(id locks.ClaimID, o *machine.Acquire, names ...locks.Name) {
			for _, n := range names {
				o.Items = append(o.Items, locks.Item{Name: n})
			}
			f.accepted(id, o.Items)
			f.asked(id, o, 5)
		}
		for i, names := range test.ahead {
			accept(claimNumber(i+1), &machine.Acquire{}, names...)
		}
		id := claimNumber(9)
		accept(id, &machine.Acquire{Under: []locks.Token{test.under}}, "c")
		waits := f.stuck(holders, func(locks.Name) bool { return false })
		f.passes(id, holders)
		if granted := f.granted(id); test.passes {
			wantBroken(t, name+", waiting", waits)
			wantSound(t, name+", granted", granted)
		} else {
			wantSound(t, name+", waiting", waits)
			wantBroken(t, name+", granted", granted)
		}
	}
}

func TestPredecessorCheck(t *testing.T) {
	crashed, cancelled := locks.Tenure{Token: 1, Ended: locks.Expired}, locks.Tenure{Token: 2, Ended: locks.Released}
	judge := func(received locks.Tenure) error {
		c := newPredecessorCheck()
		c.cancels, c.primary[claimNumber(3)] = []locks.ClaimID{claimNumber(2)}, "b"
		c.granted([]*machine.ClaimState{{ID: claimNumber(3), Names: []locks.Name{"a", "b"}, Revision: 7, Predecessor: received}},
			map[locks.ClaimID]locks.Token{claimNumber(2): 2})
		_, err := c.lock("b", 7, locks.Record{Ended: []locks.Tenure{crashed, cancelled}})
		return err
	}
	wantSound(t, "the last real holder", judge(crashed))
	wantBroken(t, "the cancelled grant", judge(cancelled))
	wantBroken(t, "that of another lock", judge(locks.Tenure{}))
}

func TestGraceCheck(t *testing.T) {
	id := claimNumber(1)
	after := func(reported bool, at sessions.Time) waitCheck {
		c := newWaitCheck()
		c.waits(id, 100)
		c.allowGrace(id, &machine.Acquire{Items: []locks.Item{{Name: "a"}}, Try: true}, true, true)
		if reported {
			c.endGrace("a", true)
		}
		c.begin(at, at)
		return c
	}
	c := after(false, sessions.Second)
	wantSound(t, "waiting for the client", c.overdue())
	wantBroken(t, "refused without a report", c.over(id, false, machine.Held))
	c = after(true, sessions.Second)
	wantBroken(t, "waiting after a report", c.overdue())
	wantSound(t, "refused after a report", c.over(id, false, machine.Held))
	c = after(false, locks.MaxGrace)
	wantBroken(t, "waiting beyond the limit", c.overdue())
}

// TestNesting checks that runs with claims for several locks exercise passing and passing on.
func TestNesting(t *testing.T) {
	var all Tally
	wanted := []Situation{passedAtOnce, passedLater, passedOn}
	isMissing := func(s Situation) bool { return all.Situations[s] == 0 }
	const maxSeeds = 32 // The situations are rare, so the test goes on until each has occurred.
	for s := *from; s < *from+max(4, uint64(*seeds)/8) || (s < *from+maxSeeds && slices.ContainsFunc(wanted, isMissing)); s++ {
		r, err := Run(Config{Seed: s, Work: Many | Exclusive | Shared, Programs: Today, Pace: 1})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range wanted {
		if isMissing(s) {
			t.Errorf("it never happened: %v", s)
		}
	}
}

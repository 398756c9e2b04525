package machine

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// holdFor opens a session with a TTL of a day, and acquires the items in that session.
func holdFor(t *testing.T, m *Machine, nonce byte, delayMillis uint64, items ...locks.Item) locks.Token {
	t.Helper()
	id := applyAt(t, m, year2027, &OpenSession{Nonce: sessions.Nonce{nonce}, TTL: 24 * 3_600_000}).Session
	p := applyAt(t, m, year2027, &Acquire{Session: id, Sequence: 1, Items: items, Delay: delayMillis, Try: true})
	if p.Code != OK {
		t.Fatalf("acquiring %v got the reply %+v, want OK", items, p)
	}
	return p.Claim.Token
}

func TestForcedBreakEndsLockDelayCausedByRestore(t *testing.T) {
	m := newMachine(t)
	permit := locks.Item{Name: "pool", Mode: locks.Permits, Permits: 1, Capacity: 2}
	both := holdFor(t, m, 1, 0, locks.Item{Name: "a"}, locks.Item{Name: "b"})
	firstPermit := holdFor(t, m, 2, 0, permit)
	holdFor(t, m, 3, 0, permit)
	holdFor(t, m, 4, 0, locks.Item{Name: "other"})
	if err := m.Renew(Renewal{CellIncarnation: 7, Millis: year2027}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		op      Break
		code    Code
		says    string
		waiting string // the locks that are unavailable afterwards
	}{
		{Break{Name: "a", Token: both}, TokenMismatch, "--force", "a b other pool"},
		{Break{Name: "pool", Token: firstPermit}, TokenMismatch, "--force", "a b other pool"},
		{Break{Name: "a", Token: firstPermit, Force: true}, TokenMismatch, "", "a b other pool"},
		{Break{Name: "b", Token: both, Force: true}, OK, "", "other pool"},
		{Break{Name: "pool", Token: firstPermit, Force: true}, OK, "", "other"},
	} {
		p := applyAt(t, m, year2027, &step.op)
		var waiting []string
		for _, n := range []locks.Name{"a", "b", "other", "pool"} {
			if l := m.Locks().Get(n); l != nil && l.DelayedUntil() != 0 {
				waiting = append(waiting, string(n))
			}
		}
		if p.Code != step.code || !strings.Contains(p.Message, step.says) {
			t.Errorf("break %+v returned code %d (%q), want code %d with %q", step.op, p.Code, p.Message, step.code, step.says)
		}
		if got := strings.Join(waiting, " "); got != step.waiting {
			t.Errorf("after break %+v the unavailable locks are %q, want %q", step.op, got, step.waiting)
		}
		if p.Code != OK {
			continue
		}
		if len(p.Audit) == 0 {
			t.Errorf("break %+v added no audit event", step.op)
		} else if e := p.Audit[0]; e.Action != actionForceBreak || e.Token != step.op.Token {
			t.Errorf("break %+v is audited as %+v, want action %q and token %d", step.op, e, actionForceBreak, step.op.Token)
		}
	}
	if err := m.Check(); err != nil {
		t.Error(err)
	}
}

func TestForcedBreakKeepsAnOrdinaryLockDelay(t *testing.T) {
	m := newMachine(t)
	force := &Break{Name: "a", Token: holdFor(t, m, 1, 60_000, locks.Item{Name: "a"}), Force: true}
	for _, want := range []Code{OK, TokenMismatch} {
		if p := applyAt(t, m, year2027, force); p.Code != want {
			t.Errorf("the forced break returned code %d, want %d", p.Code, want)
		} else if len(m.Locks().Get("a").Lost()) == 0 {
			t.Error("after the forced break the lock has no lock delay, want the holder's delay to remain")
		}
	}
	if got := MinLevel(force); got != 6 {
		t.Errorf("MinLevel of a forced break = %d, want 6: level 5 would apply it as a plain break", got)
	}
}

package witness

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file draws what level 7 added. The older commands already leave lost grants behind.

// level7Op draws a forced intervention, a grant of a new built-in role, or a command about a lost grant.
func (w *entryGenerator) level7Op() machine.Op {
	switch w.IntN(12) {
	case 0:
		return &machine.EndSession{Session: w.randomSession(), Why: locks.Ended, Reason: "down", By: w.operatorName(), Force: true}
	case 1:
		_, name, token := w.randomGrant(true)
		return &machine.Resign{Name: name, Token: token, Reason: "down", Force: true}
	case 2:
		grant := &rbac.Grant{To: w.randomIdentity(), Role: []string{"monitor", "on-call"}[w.IntN(2)], Within: rbac.Everything}
		return &machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: grant}}}
	}
	var lost []*locks.LostGrant
	for id := range w.lastSession() {
		lost = append(lost, w.machine.LostBy(id+1)...)
	}
	if len(lost) == 0 {
		_, name, token := w.randomGrant(false)
		return &machine.Break{Name: name, Token: token, Reason: "stuck"}
	}
	return w.lostGrantOp(lost[w.IntN(len(lost))])
}

// lostGrantOp draws a command that may end the wait for a lost grant. The command for a lock misses an election, and the reverse.
func (w *entryGenerator) lostGrantOp(lost *locks.LostGrant) machine.Op {
	name := lost.Items[w.IntN(len(lost.Items))].Name
	switch w.IntN(6) {
	case 0, 1:
		return &machine.Break{Name: name, Token: lost.Token, Reason: "lost", By: w.operatorName(), Force: w.oneIn(2)}
	case 2:
		return &machine.EndSession{Session: lost.Session, Why: locks.Closed}
	case 3:
		leadership := machine.Leadership{Request: w.nextRequest(lost.Session), Name: name, Token: lost.Token}
		return &machine.Resign{Leadership: leadership, Ended: true}
	}
	return &machine.Release{Request: w.nextRequest(lost.Session), Name: name, Token: lost.Token, Ended: true}
}

// noteLevel7 counts the situations of level 7 that show in the reply to a command.
func (s situations) noteLevel7(op machine.Op, reply machine.Reply) {
	accepted := reply.Code == machine.OK
	switch o := op.(type) {
	case *machine.EndSession:
		s.count("forced end of a session", accepted && o.Force)
	case *machine.Resign:
		s.count("forced resignation", accepted && o.Force)
	case *machine.Release:
		s.count("stop confirmed without a session", accepted && reply.WithoutSession)
	case *machine.Break:
		s.count("wait for a lost grant ended", accepted && o.Reason == "lost")
		s.count("wait for a lost grant kept", strings.Contains(reply.Message, "may still be running"))
	case *machine.ChangeRights:
		for _, c := range o.Changes {
			grant, isGrant := c.Item.(*rbac.Grant)
			s.count("new built-in role granted", accepted && isGrant && rbac.IsReplaceable(grant.Role))
		}
	}
}

// checkLevel7 requires what level 7 added.
func (s situations) checkLevel7(t *testing.T) {
	for _, what := range []string{
		"forced end of a session", "forced resignation", "stop confirmed without a session", "wait for a lost grant ended",
		"wait for a lost grant kept", "new built-in role granted",
	} {
		s.requireOccurred(t, what)
	}
}

// compareCountersOfNewCell compares a cell whose first entry starts the counters from the clock. The random logs cannot begin like
// that, because their generator counts the sessions from 1.
func compareCountersOfNewCell(t *testing.T, level machine.Level) {
	current, old := machine.New(machine.Limits{}), New(machine.Limits{})
	defer current.Close()
	defer old.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("in a new cell: %v", err)
		}
	}
	now := time.Date(2027, time.January, 5, 12, 0, 0, 345e6, time.UTC)
	header := machine.Header{Level: level, Millis: now.UnixMilli(), StartsCounters: true}
	open := machine.Command{Request: 1, Op: &machine.OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}}
	entry := open.Append(header.Append(nil))
	current.Begin()
	check(current.Apply(1, 1, entry))
	check(old.Apply(entry, current, current.Commit()))
	check(exchangeSnapshots(current, old))
	if got := current.Sessions().LastID(); uint64(got) <= machine.Watermark(now.UnixMilli()) {
		t.Errorf("the first session has the ID %d, want an ID above the watermark", got)
	}
}

package witness

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
)

// This file draws what level 6 added. The nonces of openWithClaim already reach the rule for clocks that are ahead.

// level6Op adds a field of level 6 to an older command.
func (w *entryGenerator) level6Op() machine.Op {
	switch k := w.IntN(4); {
	case k < 3 && len(w.restored) > 0:
		o := *w.restored[w.IntN(len(w.restored))]
		o.Force = w.oneIn(2)
		return &o
	case k == 0:
		_, name, token := w.randomGrant(false)
		return &machine.Break{Name: name, Token: token, Reason: "stuck", By: w.operatorName(), Force: true}
	case k == 1:
		q, name, token := w.randomGrant(true)
		return &machine.Resign{Request: q, Name: name, Token: token, Unhealthy: true}
	}
	_, name, _ := w.randomGrant(false)
	return &machine.Resize{Name: name, Capacity: 3, Reason: "hardware", By: w.operatorName(), Pin: true} // Most claims ask for 3.
}

// restoreFromBackup renews the current state as a restore does, and gives the result to the release. Only then does a forced
// break have a wait to end.
func (w *entryGenerator) restoreFromBackup(old *Witness) (snapshot []byte, err error) {
	for id := range w.lastSession() {
		for _, c := range w.machine.Claims(id + 1) {
			if c.Granted {
				w.restored = append(w.restored, &machine.Break{Name: c.Names[0], Token: c.Token, Reason: "stopped"})
			}
		}
	}
	if err := w.machine.Renew(machine.Renewal{CellIncarnation: 7, Millis: w.millis, Above: 1}); err != nil {
		return nil, err
	}
	index, term := w.machine.Applied()
	snapshot = readSnapshot(w.machine.Snapshot())
	return snapshot, old.Restore(snapshot, index, term)
}

// noteLevel6 counts the situations of level 6 that show in the reply to a command.
func (s situations) noteLevel6(op machine.Op, reply machine.Reply) {
	accepted := reply.Code == machine.OK
	switch o := op.(type) {
	case *machine.Break:
		s.count("wait after a restore ended", accepted && o.Force && o.Reason == "stopped")
		s.count("wait after a restore kept", strings.Contains(reply.Message, "--force"))
	case *machine.Resign:
		s.count("unhealthy leader", accepted && o.Unhealthy)
	case *machine.Resize:
		s.count("capacity in use pinned", accepted && o.Pin && reply.Number == uint64(o.Capacity))
	}
}

// checkLevel6 requires what level 6 added.
func (s situations) checkLevel6(t *testing.T) {
	for _, what := range []string{"wait after a restore ended", "wait after a restore kept", "unhealthy leader", "capacity in use pinned"} {
		s.requireOccurred(t, what)
	}
}

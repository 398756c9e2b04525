package witness

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file draws what level 5 added.

// enableLevel5Rules sets the header flags of level 5.
func (w *entryGenerator) enableLevel5Rules(h *machine.Header) {
	h.LockRules, h.Summarize, h.RecordOperators = true, true, true
	h.KeepZooKeeperAddresses = w.oneIn(50)
}

// level5Op draws a command of level 5, or adds fields of level 5 to an older command.
func (w *entryGenerator) level5Op() machine.Op {
	switch w.IntN(16) {
	case 0, 1:
		return w.resizeOp()
	case 2, 3:
		return &machine.RenewHandle{Handle: w.randomHandle(), TTLMillis: uint64(1000 * w.IntN(4)), Detach: w.oneIn(2)}
	case 4:
		return &machine.ReleaseHandle{Handle: w.randomHandle()}
	case 5, 6, 7:
		return w.openWithClaim()
	case 8:
		o := w.acquireOp().(*machine.Acquire)
		o.Primary = uint8(len(o.Items) - 1)
		return o
	case 9:
		return w.inUse()
	case 10, 11, 12:
		return w.level5Txn()
	case 13:
		return &machine.Configure{
			SetsMaxCellQuota: w.oneIn(2), MaxCellQuota: uint64(w.IntN(2)) * machine.MinQuota, ZooKeeperAddresses: machine.Switch(w.IntN(3)),
		}
	}
	return w.level5DirectoryOp()
}

func (w *entryGenerator) resizeOp() machine.Op {
	o := &machine.Resize{Name: names[w.IntN(len(names))], Forget: w.oneIn(3), Reason: "hardware", By: w.operatorName()}
	if !o.Forget {
		o.Capacity = uint32(1 + w.IntN(5))
	}
	return o
}

// randomHandle returns the handle of a grant. Some handles have the wrong nonce.
func (w *entryGenerator) randomHandle() machine.Handle {
	q, name, token := w.randomGrant(false)
	h := machine.Handle{Name: name, Token: token, Session: q.Session}
	if s := w.machine.Sessions().Get(q.Session); s != nil && !w.oneIn(10) {
		h.Nonce = s.Nonce
	}
	return h
}

// openWithClaim draws the opening of a session with its first claim, by a client whose clock may be wrong.
func (w *entryGenerator) openWithClaim() machine.Op {
	o := w.openSessionOp().(*machine.OpenSession)
	o.Lease, o.Wanted = false, 0
	skew := []int64{0, 0, 0, 9500, -9500, 10_500}[w.IntN(6)]
	o.CreatedMillis = uint64(max(1, w.millis+skew))
	first := machine.Request{Sequence: 1}
	if w.oneIn(3) {
		campaign := w.campaignOp().(*machine.Campaign)
		campaign.Request = first
		o.FirstClaim = campaign
		return o
	}
	acquire := w.acquireOp().(*machine.Acquire)
	acquire.Request = first
	o.FirstClaim = acquire
	return o
}

// inUse draws the report that the client with the cached lock is using it.
func (w *entryGenerator) inUse() machine.Op {
	id := locks.ClaimID{Session: w.randomSession(), Sequence: 1}
	for _, c := range w.machine.Claims(w.cacher) {
		if c.Cached {
			id = c.ID
		}
	}
	return &machine.InUse{Claim: id}
}

func (w *entryGenerator) level5Txn() machine.Op {
	o := w.randomTxnOp().(*machine.Txn)
	switch w.IntN(3) {
	case 0:
		o.Renewals = []machine.SessionRenewal{
			{Session: w.randomSession(), TTLMillis: uint64(1000 * (1 + w.IntN(3))), Labels: w.randomLabels()},
		}
	case 1:
		// The claim carries the label that an Unlock selects, so a later draw can end its grant.
		if w.oneIn(2) {
			claim := w.acquireOp().(*machine.Acquire)
			claim.Labels = sessions.Labels{{Key: "client", Value: unlockClient}}
			return claim
		}
		o.Unlocks = []machine.Unlock{{Name: "a", End: "c", Client: unlockClient, Break: w.oneIn(2)}}
	default:
		o.Txn = store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "once/job"}}}}
		actions := []machine.Action{machine.ActionPause, machine.ActionResume, machine.ActionRemove}
		o.JobAudit = machine.JobAudit{Action: actions[w.IntN(len(actions))], Reason: "migration", By: w.operatorName()}
	}
	return o
}

const unlockClient = "consul"

// level5DirectoryOp adds the fields of level 5 to a command of the cell directory.
func (w *entryGenerator) level5DirectoryOp() machine.Op {
	switch o := w.directoryOp().(type) {
	case *machine.NoteSeat:
		if w.oneIn(2) {
			return &machine.NoteAuthMode{Number: o.Number, Mode: rbac.Mode(w.IntN(3))}
		}
		o.SoleVoter = true
		return o
	case *machine.ChangeCell:
		if o.Change == machine.CreateCell {
			o.Above = 1 << 41
		} else {
			o.Named = []string{fmt.Sprint("n", 1+w.IntN(4))}
		}
		return o
	default:
		return o
	}
}

// noteLevel5 counts the situations of level 5 that show in the reply to a command.
func (s situations) noteLevel5(op machine.Op, reply machine.Reply) {
	if o, ok := op.(*machine.OpenSession); ok && o.CreatedMillis != 0 {
		s.count("nonce rejected", reply.Code == machine.SessionNotFound)
		s.count("first claim answered", reply.FirstClaim != nil)
	}
	if reply.Code != machine.OK {
		return
	}
	switch o := op.(type) {
	case *machine.Resize:
		s.count("semaphore resized", !o.Forget)
		s.count("resize forgotten", o.Forget)
	case *machine.RenewHandle:
		s.count("session detached", o.Detach)
	case *machine.ReleaseHandle:
		s.count("handle released", reply.WasGranted)
		s.count("ended handle released", !reply.WasGranted)
	case *machine.Acquire:
		s.count("claim with a primary lock", o.Primary != 0)
	case *machine.Txn:
		s.count("transaction with renewals", len(o.Renewals) > 0)
		s.count("transaction with unlocks", len(o.Unlocks) > 0)
		s.count("job audited", o.JobAudit.Action != "")
	case *machine.Configure:
		s.count("maximum cell quota", o.SetsMaxCellQuota)
		s.count("ZooKeeper addresses", o.ZooKeeperAddresses != 0)
	case *machine.NoteSeat:
		s.count("sole voter", o.SoleVoter)
	case *machine.ChangeCell:
		s.count("named nodes", len(o.Named) > 0)
		s.count("empty cell above a counter", o.Above != 0 && o.Backup == 0)
	}
}

// checkLevel5 requires what level 5 added.
func (s situations) checkLevel5(t *testing.T) {
	for _, op := range []machine.Op{&machine.InUse{}, &machine.NoteAuthMode{}, &machine.RenewHandle{}} {
		s.requireOccurred(t, fmt.Sprintf("%T true", op))
	}
	for _, what := range []string{
		"nonce rejected", "first claim answered", "semaphore resized", "resize forgotten", "session detached", "handle released",
		"ended handle released", "claim with a primary lock", "transaction with renewals", "transaction with unlocks", "job audited",
		"maximum cell quota", "ZooKeeper addresses", "sole voter", "named nodes", "empty cell above a counter",
	} {
		s.requireOccurred(t, what)
	}
}

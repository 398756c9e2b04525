package sim

import (
	"strconv"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// keyNames are the keys that clients share.
var keyNames = [...]string{"key-0", "key-1", "key-2", "key-3"}

// useKeys reads and writes keys for as long as the session lives.
func (c *client) useKeys() {
	if c.w.settings.work&Keys == 0 || c.session == 0 {
		return
	}
	switch c.rng.IntN(5) {
	case 0, 1:
		c.readKey(c.w.nodeByID(c.node), c.rng.IntN(3) == 0)
	default:
		if len(c.open) < 20 {
			c.writeKey()
		}
	}
	c.afterLocal(c.w.settings.pace*randomDuration(c.rng, 100*time.Millisecond, 1400*time.Millisecond), c.useKeys)
}

// uniqueValue returns a value that contains the client, its session and the request number.
func (c *client) uniqueValue() []byte {
	b := strconv.AppendInt(nil, int64(c.id), 10)
	b = strconv.AppendInt(append(b, '.'), int64(c.sessionCount), 10)
	return strconv.AppendUint(append(b, '.'), uint64(c.sequence+1), 10)
}

// writeKey puts or deletes a key, possibly under a condition.
func (c *client) writeKey() {
	rng := c.rng
	key, other := keyNames[rng.IntN(len(keyNames))], keyNames[rng.IntN(len(keyNames))]
	put := store.Op{Put: &store.PutOp{Key: key, Value: c.uniqueValue(), Prev: rng.IntN(2) == 0}}
	get := store.Op{Range: &store.Query{Key: other}}
	op := &machine.Txn{}
	switch rng.IntN(7) {
	case 0, 1:
		op.Txn.Success = []store.Op{put}
	case 2:
		put.Put.Session = uint64(c.session)
		op.Txn.Success = []store.Op{put, get}
	case 3:
		op.Txn.Success = []store.Op{{Delete: &store.DeleteOp{Key: key, Prev: true}}}
	case 4: // as a lock is made of keys: only if it is absent
		op.Txn.Compares = []store.Compare{{Target: store.TargetVersion, Relation: store.Equal, Key: key}}
		op.Txn.Success, op.Txn.Failure = []store.Op{put}, []store.Op{{Range: &store.Query{Key: key}}}
	case 5:
		op.Txn.Compares = []store.Compare{
			{Target: store.TargetMod, Relation: store.Greater, Key: other, Number: c.w.witness.realTime.newest / 2},
		}
		op.Txn.Success = []store.Op{put, get}
		op.Txn.Failure = []store.Op{{Range: &store.Query{Key: "key-", End: "key."}}}
	default:
		c.writeGuarded(op, put)
	}
	c.sendNew(op, &op.Request)
}

// writeGuarded writes on the condition that a lock is held with a token. The token is either the client's own or invalid.
func (c *client) writeGuarded(op *machine.Txn, put store.Op) {
	name, token := lockNames[0], locks.Token(1)
	if b := c.held; b != nil && b.election == "" {
		name, token = b.items[0].Name, b.newestToken()
	}
	op.Txn.Compares = []store.Compare{{Target: store.TargetHeldLock, Relation: store.Equal, Key: string(name), Number: uint64(token)}}
	op.Txn.Success = []store.Op{put}
}

// handleTxnReply handles the reply to a transaction.
func (c *client) handleTxnReply(o *machine.Txn, p machine.Reply) {
	if p.Code != machine.OK || p.Txn == nil || len(o.Txn.Compares) == 0 {
		return
	}
	guard := o.Txn.Compares[0].Target == store.TargetHeldLock
	switch {
	case guard && p.Txn.Succeeded:
		c.w.cover(keyGuarded)
	case guard:
		c.w.cover(keyGuardRefused)
	case !p.Txn.Succeeded:
		c.w.cover(keyCompareFailed)
	}
}

// readRepeatedly keeps reading from one node until the given time.
func (c *client) readRepeatedly(n *node, until time.Duration) {
	if c.w.settings.work&Keys == 0 || c.w.now >= until {
		return
	}
	c.receive(func() { c.readKey(n, false) })
	c.w.after(randomDuration(c.rng, 30*time.Millisecond, 150*time.Millisecond), func() { c.readRepeatedly(n, until) })
}

// readKey reads a key from a node. Unless the read may be stale, the leader first confirms that the node is up to date.
func (c *client) readKey(at *node, stale bool) {
	key, floor := keyNames[c.rng.IntN(len(keyNames))], c.w.witness.realTime.newest
	id := c.session
	x := c.newCall("range", &api.RangeRequest{Key: []byte(key), Serializable: stale}, func(r *api.Response) {
		if r.Error == nil && !stale && c.session == id {
			c.w.witness.realTime.recordSeen(r.GetRange().Revision)
		}
	})
	x.verify = func(r *api.Response) {
		revision := r.GetRange().Revision
		if wrong := c.w.witness.keys.CheckRead(revision, key, recordOf(r.GetRange())); wrong != nil {
			c.w.fail(RealTime, "client %d reads %q at node %v: %v", c.id, key, at.id, wrong)
		}
		if stale {
			c.w.cover(readStale)
			return
		}
		c.w.cover(readConfirmed)
		c.w.witness.checked++
		c.w.check(RealTime, c.w.witness.realTime.checkResponse("a read", revision, floor))
	}
	c.sendUnary(at, x)
}

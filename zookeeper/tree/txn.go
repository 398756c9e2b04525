package tree

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// fewPlaces is up to how many paths a draft spends three compares on a node that it deletes, in place of one that
// new data would fail.
const fewPlaces = 64

// Commit is the transaction of a draft.
type Commit struct {
	Request *api.TxnRequest
	draft   *Draft
	asks    map[*place]int // the operation whose result has the path of a numbered node, or the version of a changed one
}

// Txn returns the transaction that makes the changes. A lean one does not note deletions in the counters of their
// parents, so that a cell which is full accepts it.
func (d *Draft) Txn(lean bool) *Commit {
	c := &Commit{Request: &api.TxnRequest{}, draft: d, asks: map[*place]int{}}
	written := slices.DeleteFunc(slices.Clone(d.list), func(p *place) bool { return p.step == 0 })
	slices.SortFunc(written, func(a, b *place) int { return cmp.Compare(a.step, b.step) })
	for _, p := range written {
		c.write(p)
	}
	for _, p := range d.list {
		if !znode.InSystem(p.path) {
			c.compare(p)
			c.count(p, lean)
		}
	}
	c.Request.Large = len(c.Request.Compares)+len(c.Request.Success) > store.MaxOps
	return c
}

func (c *Commit) put(op *api.PutOp) {
	c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Put{Put: op}})
}

func (c *Commit) delete(key string) {
	c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(key)}}})
}

// write adds the change of a node.
func (c *Commit) write(p *place) {
	key := znode.Key(p.path)
	if p.Node == nil {
		if p.record.Mod != 0 {
			c.delete(key)
		}
		return
	}
	op := &api.PutOp{Key: []byte(key), Value: p.Node.Value(p.record)}
	c.put(op)
	if !p.born {
		op.KeepSession = p.record.Mod != 0
		if !bytes.Equal(znode.Fixed(op.Value), znode.Fixed(p.record.Value)) {
			p.relies = onAll
		}
		if p.relies != onAll {
			c.asks[p] = len(c.Request.Success)
			c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Range{Range: &api.RangeRequest{Key: op.Key, KeysOnly: true}}})
		}
		return
	}
	op.Session = p.Node.Owner
	if p.parent.pinned {
		return
	}
	op.Counter = []byte(znode.Children(p.parent.path))
	if p.numbered {
		op.Key, op.Numbered = op.Key[:len(op.Key)-10], true
		p.relies, c.asks[p] = onNothing, len(c.Request.Success)-1
	}
}

// compare adds what must still be true of a node and its counter.
func (c *Commit) compare(p *place) {
	add := func(x *api.Compare) { c.Request.Compares = append(c.Request.Compares, x) }
	key, fixed := []byte(znode.Key(p.path)), znode.Fixed(p.record.Value)
	switch {
	case p.relies == onNothing:
	case p.relies == onAll || len(fixed) == 0 || p.Node == nil && len(c.draft.list) > fewPlaces:
		add(&api.Compare{Target: api.Compare_MOD, Key: key, Number: p.record.Mod})
	default: // values between these two begin with the fixed part
		end := bytes.Clone(fixed)
		end[len(end)-1]++
		add(&api.Compare{Target: api.Compare_CREATE, Key: key, Number: p.record.Create})
		add(&api.Compare{Target: api.Compare_VALUE, Result: api.Compare_GREATER, Key: key, Value: fixed})
		add(&api.Compare{Target: api.Compare_VALUE, Result: api.Compare_LESS, Key: key, Value: end})
	}
	if p.pinned {
		add(&api.Compare{Target: api.Compare_MOD, Key: []byte(znode.Children(p.path)), Number: p.counted})
	}
}

// count adds the change of a counter that no put makes.
func (c *Commit) count(p *place, lean bool) {
	switch key := znode.Children(p.path); {
	case p.reset && p.Created == 0:
		if p.counted != 0 {
			c.delete(key)
		}
	case p.bore && p.pinned:
		c.put(&api.PutOp{Key: []byte(key), Value: strconv.AppendUint(nil, p.Created, 10)})
	case p.bereft && !p.bore && p.counted != 0 && !lean:
		c.put(&api.PutOp{Key: []byte(key), KeepValue: true})
	}
}

// Done completes the results of the writes with the answer to a transaction that has succeeded.
func (c *Commit) Done(answer *api.TxnResponse) {
	for _, r := range c.draft.results {
		for _, zxid := range []*uint64{&r.Stat.Czxid, &r.Stat.Mzxid, &r.Stat.Pzxid} {
			*zxid = cmp.Or(*zxid, answer.GetRevision())
		}
		at, asked := c.asks[r.of]
		if !asked {
			continue
		}
		result := answer.GetResults()[at]
		if key := result.GetPut().GetKey(); len(key) > 0 {
			r.Path, _ = znode.PathOf(string(key))
		}
		for _, kv := range result.GetRange().GetKvs() { // others may have set the data since it was read
			r.Stat.Version += int32(kv.GetVersion() - r.of.record.Version - 1)
		}
	}
}

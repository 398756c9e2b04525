package tree

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// maxNodesForPreciseCompare is the largest draft in which a deleted znode is guarded by three comparisons that tolerate a
// concurrent setData. Larger drafts use one revision comparison.
const maxNodesForPreciseCompare = 64

// Commit is the transaction of a draft.
type Commit struct {
	Request     *api.TxnRequest
	draft       *Draft
	resultIndex map[*draftNode]int // index of the operation whose result has a sequential znode's path, or an updated znode's version
}

// Txn returns the transaction that makes the draft's changes. If lean is set, deletions do not update the parent's child
// counter, so that a cell at its quota still accepts the transaction.
func (d *Draft) Txn(lean bool) *Commit {
	c := &Commit{Request: &api.TxnRequest{}, draft: d, resultIndex: map[*draftNode]int{}}
	written := slices.DeleteFunc(slices.Clone(d.nodesInOrder), func(p *draftNode) bool { return p.writeOrder == 0 })
	slices.SortFunc(written, func(a, b *draftNode) int { return cmp.Compare(a.writeOrder, b.writeOrder) })
	for _, p := range written {
		c.addNodeWrite(p)
	}
	for _, p := range d.nodesInOrder {
		if !znode.InSystem(p.path) {
			c.addCompares(p)
			c.addCounterWrite(p, lean)
		}
	}
	c.Request.Large = len(c.Request.Compares)+len(c.Request.Success) > store.MaxOps
	return c
}

func (c *Commit) addPut(op *api.PutOp) {
	c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Put{Put: op}})
}

func (c *Commit) addDelete(key string) {
	c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(key)}}})
}

// addNodeWrite adds the put or delete for a znode that the draft has changed.
func (c *Commit) addNodeWrite(p *draftNode) {
	key := znode.Key(p.path)
	if p.Node == nil {
		if p.record.Mod != 0 {
			c.addDelete(key)
		}
		return
	}
	op := &api.PutOp{Key: []byte(key), Value: p.Node.Value(p.record)}
	c.addPut(op)
	if !p.createdInDraft {
		op.KeepSession = p.record.Mod != 0
		if !bytes.Equal(znode.Fixed(op.Value), znode.Fixed(p.record.Value)) {
			p.dependency = dependsOnWholeValue
		}
		if p.dependency != dependsOnWholeValue {
			c.resultIndex[p] = len(c.Request.Success)
			c.Request.Success = append(c.Request.Success, &api.Op{Op: &api.Op_Range{Range: &api.RangeRequest{Key: op.Key, KeysOnly: true}}})
		}
		return
	}
	op.Session = p.Node.Owner
	if p.parent.counterPinned {
		return
	}
	op.Counter = []byte(znode.Children(p.parent.path))
	if p.storeAssignsNumber {
		op.Key, op.Numbered = op.Key[:len(op.Key)-10], true
		p.dependency, c.resultIndex[p] = dependsOnNothing, len(c.Request.Success)-1
	}
}

// addCompares adds the comparisons that guard what the draft read from a znode and its child counter.
func (c *Commit) addCompares(p *draftNode) {
	add := func(x *api.Compare) { c.Request.Compares = append(c.Request.Compares, x) }
	key, fixed := []byte(znode.Key(p.path)), znode.Fixed(p.record.Value)
	switch {
	case p.dependency == dependsOnNothing:
	case p.dependency == dependsOnWholeValue || len(fixed) == 0 || (p.Node == nil && len(c.draft.nodesInOrder) > maxNodesForPreciseCompare):
		add(&api.Compare{Target: api.Compare_MOD, Key: key, Number: p.record.Mod})
	default: // a value between fixed and end has fixed as its prefix
		end := bytes.Clone(fixed)
		end[len(end)-1]++
		add(&api.Compare{Target: api.Compare_CREATE, Key: key, Number: p.record.Create})
		add(&api.Compare{Target: api.Compare_VALUE, Result: api.Compare_GREATER, Key: key, Value: fixed})
		add(&api.Compare{Target: api.Compare_VALUE, Result: api.Compare_LESS, Key: key, Value: end})
	}
	if p.counterPinned {
		add(&api.Compare{Target: api.Compare_MOD, Key: []byte(znode.Children(p.path)), Number: p.counterRevision})
	}
}

// addCounterWrite updates a znode's child counter in the cases where a child's put does not increment it.
func (c *Commit) addCounterWrite(p *draftNode, lean bool) {
	switch key := znode.Children(p.path); {
	case p.counterReset && p.Created == 0:
		if p.counterRevision != 0 {
			c.addDelete(key)
		}
	case p.childCreated && p.counterPinned:
		c.addPut(&api.PutOp{Key: []byte(key), Value: strconv.AppendUint(nil, p.Created, 10)})
	case p.childDeleted && !p.childCreated && p.counterRevision != 0 && !lean:
		c.addPut(&api.PutOp{Key: []byte(key), KeepValue: true})
	}
}

// Done fills in the revisions, paths and versions in the write results from the response to a successful transaction.
func (c *Commit) Done(resp *api.TxnResponse) {
	for _, r := range c.draft.results {
		for _, zxid := range []*uint64{&r.Stat.Czxid, &r.Stat.Mzxid, &r.Stat.Pzxid} {
			*zxid = cmp.Or(*zxid, resp.GetRevision())
		}
		at, asked := c.resultIndex[r.node]
		if !asked {
			continue
		}
		result := resp.GetResults()[at]
		if key := result.GetPut().GetKey(); len(key) > 0 {
			r.Path, _ = znode.PathOf(string(key))
		}
		for _, kv := range result.GetRange().GetKvs() { // other clients may have set the data since it was read
			r.Stat.Version += int32(kv.GetVersion() - r.node.record.Version - 1)
		}
	}
}

package zookeeper

import (
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// maxBatchOps limits how many operations are served as one batch.
const maxBatchOps = 128

func (q *request) isRead() bool {
	return q.parseErr == nil && (len(q.reads) > 0 || q.op == opMultiRead)
}

// readBatchLen returns how many requests at the start of list can be served from one snapshot.
func readBatchLen(list []*request) int {
	n, nodes := 1, len(list[0].reads)
	for ; n < len(list) && list[n].isRead(); n++ {
		nodes += max(1, len(list[n].reads))
		if nodes > maxBatchOps {
			break
		}
	}
	return n
}

// serveReads serves a group of read requests, either all or none, and sets their watches.
func (c *conn) serveReads(group []*request) (served int, err error) {
	var wants tree.Wants
	var requested []watchKey
	for _, q := range group {
		for _, r := range q.reads {
			if r.watchKey().mode == childWatch {
				wants.Add(r.path, tree.WantNames)
			} else {
				wants.Add(r.path, tree.WantCount)
			}
			if r.watch && znode.Valid(r.path) {
				requested = append(requested, r.watchKey())
			}
		}
	}
	c.watches.subscribe(requested)
	defer c.watches.unsubscribeUnused(requested)
	view, err := c.readView(c.ctx, &wants, readOptions{allowPaging: len(group) == 1})
	if len(group) == 1 && len(requested) > 0 && asCellError(err).GetCode() == api.Code_LIMIT_REACHED {
		return 0, limitError("a read with a watch was rejected: " + err.Error())
	} else if err != nil {
		return 0, err
	}
	for _, q := range group {
		for _, r := range q.reads {
			if !r.setsWatch(c.checkRead(r, view.Get(r.path))) {
				continue
			}
			if err := c.watches.add(r.watchKey(), view.Revision, nil); err != nil {
				return 0, err
			}
		}
	}
	if err := c.watches.deliverUpTo(view.Revision); err != nil {
		return 0, err
	}
	for _, q := range group {
		c.respondToRead(q, view)
		if len(c.out.Buffer) >= flushBytes {
			if err := c.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(group), nil
}

// checkRead returns the result code of a read: whether the znode exists and its ACL allows the read.
func (c *conn) checkRead(r readOp, e *tree.Entry) tree.Code {
	need := znode.Read
	if r.op == opGetACL {
		need |= znode.Admin
	}
	switch {
	case e.Node == nil:
		return tree.NoNode
	case !e.Node.ACL.Allows(c.digests, need):
		return tree.NoAuth
	}
	return tree.OK
}

// watchKey returns the watch that the read can set.
func (r readOp) watchKey() watchKey {
	if r.op == opGetChildren || r.op == opGetChildren2 {
		return watchKey{r.path, childWatch}
	}
	return watchKey{r.path, dataWatch}
}

// setsWatch reports whether a read with this outcome leaves a watch.
func (r readOp) setsWatch(outcome tree.Code) bool {
	return r.watch && znode.Valid(r.path) && (outcome == tree.OK || (outcome == tree.NoNode && r.op == opExists))
}

func (c *conn) respondToRead(q *request, view *tree.View) {
	if q.op != opMultiRead {
		r := q.reads[0]
		if code := c.checkRead(r, view.Get(r.path)); code != tree.OK {
			c.respond(q.xid, code, nil)
			return
		}
		c.respond(q.xid, tree.OK, func(e *responseEncoder) { c.encodeRead(e, r, view.Get(r.path)) })
		return
	}
	c.respond(q.xid, tree.OK, func(e *responseEncoder) {
		began := len(e.Buffer)
		for _, r := range q.reads {
			code := c.checkRead(r, view.Get(r.path))
			if len(e.Buffer)-began > maxReadBytes { // a multiRead may name the same large znode many times
				code = tree.QuotaExceeded
			}
			if code != tree.OK {
				e.writeMultiError(code)
				continue
			}
			e.writeMultiHeader(r.op)
			c.encodeRead(e, r, view.Get(r.path))
		}
		e.writeMultiEnd()
	})
}

// encodeRead writes the result of a read that is permitted.
func (c *conn) encodeRead(e *responseEncoder, r readOp, x *tree.Entry) {
	if r.path == znode.Config {
		x.Node.Data = []byte(c.watches.readConfig())
	}
	switch r.op {
	case opGetData:
		e.Bytes(x.Node.Data)
	case opGetChildren, opGetChildren2:
		e.Texts(x.Names)
	case opGetACL:
		if x.Node.ACL.Allows(c.digests, znode.Admin) {
			e.writeACL(x.Node.ACL)
		} else {
			e.writeACL(x.Node.ACL.Masked())
		}
	}
	if r.op != opGetChildren {
		e.writeStat(x.Stat())
	}
}

// serveSync responds once this node has applied all writes that any node acknowledged before the request.
func (c *conn) serveSync(q *request) error {
	revision, err := c.catchUp(c.ctx)
	if err == nil {
		err = c.watches.deliverUpTo(revision)
	}
	if err == nil {
		c.respond(q.xid, tree.OK, func(e *responseEncoder) { e.Text(q.path) })
	}
	return err
}

// serveGetEphemerals responds with the session's ephemeral znodes whose paths have the requested prefix.
func (c *conn) serveGetEphemerals(q *request) error {
	var paths []string
	for after := []byte(nil); c.session.attached; {
		r, err := callCell[*api.ShowSessionResponse](c.ctx, c.cellClient, &api.ShowSessionRequest{
			Cell: c.cell, Session: c.session.id, KeysAfter: after,
		})
		if err != nil {
			return err
		}
		keys := r.GetSession().GetKeys()
		if len(keys) == 0 {
			break
		}
		for _, after = range keys {
			if path, ok := znode.PathOf(string(after)); ok && strings.HasPrefix(path, strings.TrimSpace(q.path)) {
				paths = append(paths, path)
			}
		}
	}
	if err := c.watches.deliverUpTo(c.local.NodeStatus().Revision); err != nil {
		return err
	}
	c.respond(q.xid, tree.OK, func(e *responseEncoder) { e.Texts(paths) })
	return nil
}

// serveGetAllChildrenNumber responds with the number of descendants of a znode.
func (c *conn) serveGetAllChildrenNumber(q *request) error {
	var wants tree.Wants
	wants.Add(q.path, tree.WantNode)
	view, err := c.readView(c.ctx, &wants, readOptions{})
	if err != nil {
		return err
	}
	n, code := 0, c.checkRead(readOp{op: q.op}, view.Get(q.path))
	switch {
	case code != tree.OK:
	case znode.InSystem(q.path):
		n = view.Get(q.path).Children
	default:
		if q.path == znode.Root {
			n = 1 + view.Get(znode.System).Children
		}
		below := znode.Below(q.path)
		keys := &api.RangeRequest{
			Key:      []byte(below),
			RangeEnd: []byte(znode.End(below)),
			Revision: view.Revision,
			KeysOnly: true,
			NoCount:  true,
		}
		err = c.forEachPage(c.ctx, keys, func(page *api.RangeResponse) error {
			for _, kv := range page.GetKvs() {
				if path, ok := znode.PathOf(string(kv.GetKey())); ok && path != znode.Root {
					n++
				}
			}
			return nil
		})
	}
	if err == nil {
		err = c.watches.deliverUpTo(view.Revision)
	}
	if err == nil && code != tree.OK {
		err = code
	}
	if err == nil {
		c.respond(q.xid, tree.OK, func(e *responseEncoder) { e.Int(int32(n)) })
	}
	return err
}

package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/zookeeper/source"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// maxNodeData is the most data of a node that is copied: no client could write more here.
const maxNodeData = 1 << 20

// nodeCopier writes the nodes of a ZooKeeper as keys. It implements [source.Target].
type nodeCopier struct {
	report.NodeImport
	to     *sdk.Client
	top    string // the nodes above it are written only if they are missing
	dry    bool
	copied func(nodes int)
	noted  map[string]bool // the paths in the lists of the report
}

// Put writes nodes, many in a transaction.
func (c *nodeCopier) Put(ctx context.Context, list []*source.Node) error {
	var batch []*source.Node
	size := 0
	for _, n := range list {
		if !c.fits(n) {
			continue
		}
		weight := len(n.Data) + 4*len(n.Path) + len(n.ACL)*znode.MaxID
		if size += weight; size > copyBytes {
			if err := c.write(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, weight
		}
		if batch = append(batch, n); n.Path != znode.Root {
			c.Nodes++
			c.Bytes += uint64(len(n.Data))
		}
	}
	c.copied(len(list))
	return c.write(ctx, batch)
}

// fits reports whether a node can be written, and notes what the user has to know of it.
func (c *nodeCopier) fits(n *source.Node) bool {
	note := func(list *[]string) {
		if !c.noted[n.Path] {
			c.noted[n.Path], *list = true, append(*list, n.Path)
		}
	}
	if !znode.Valid(n.Path) || len(n.Data) > maxNodeData || slices.ContainsFunc(c.Unfit, func(above string) bool { return strings.HasPrefix(n.Path, above+"/") }) {
		note(&c.Unfit)
		return false
	}
	if slices.ContainsFunc(n.ACL, func(e znode.Entry) bool { return e.Scheme != znode.World && e.Scheme != znode.Digest }) {
		note(&c.ForeignACL)
	}
	return true
}

// write writes nodes with their counters. The value of a node depends on the version of its key, so it reads those first.
func (c *nodeCopier) write(ctx context.Context, list []*source.Node) error {
	if len(list) == 0 || c.dry {
		return nil
	}
	var look sdk.Txn
	for _, n := range list {
		look.Then = append(look.Then, sdk.RangeOp(sdk.One(znode.Key(n.Path)), sdk.KeysOnly()), sdk.RangeOp(sdk.One(znode.Children(n.Path))))
	}
	for {
		found, err := repeated(ctx, c.to, look)
		if err != nil {
			return err
		}
		var t sdk.Txn
		for i, n := range list {
			c.add(&t, n, firstOf(found.Results[2*i]), firstOf(found.Results[2*i+1]))
		}
		if r, err := repeated(ctx, c.to, t); err != nil || r.Succeeded {
			return err
		}
	}
}

func firstOf(r sdk.OpResult) (kv sdk.KeyValue) {
	if len(r.Range.KVs) > 0 {
		kv = r.Range.KVs[0]
	}
	return kv
}

// add adds the writes of a node whose key and counter are as given. A counter never falls, as that would repeat a number.
func (c *nodeCopier) add(t *sdk.Txn, n *source.Node, was, counter sdk.KeyValue) {
	key, node := znode.Key(n.Path), n.Node
	untouchedRoot := n.Path == znode.Root && n.Version == 0 && n.ACLVersion == 0
	if above := len(n.Path) < len(c.top); !untouchedRoot && !(above && (was.Version > 0 || n.Path == znode.Root)) {
		if node.Czxid, node.Mzxid = was.CreateRevision, 0; n.Path == znode.Root {
			node.Czxid = 1 // it has always been there
		}
		t.If = append(t.If, sdk.ModRevisionIs(key, sdk.Equal, was.ModRevision))
		t.Then = append(t.Then, sdk.PutOp(key, node.Value(znode.Record{Create: was.CreateRevision, Version: was.Version})))
	}
	if count, _ := strconv.ParseUint(string(counter.Value), 10, 64); n.Counter > count {
		t.If = append(t.If, sdk.ModRevisionIs(znode.Children(n.Path), sdk.Equal, counter.ModRevision))
		t.Then = append(t.Then, sdk.PutOp(znode.Children(n.Path), strconv.AppendUint(nil, n.Counter, 10)))
	}
}

// Delete deletes a node with all below it.
func (c *nodeCopier) Delete(ctx context.Context, path string) error {
	if !znode.Valid(path) {
		return nil
	}
	if _, _, err := c.prune(ctx, path, func(string) bool { return false }, true); err != nil {
		return err
	}
	c.Deleted++
	return c.remove(ctx, []string{znode.Key(path)})
}

// prune finds the nodes below a path that are not to be kept, and deletes them with their counters if that is wanted.
// Otherwise it returns how many stay, and one of them. An ephemeral node stays as long as its parent does.
func (c *nodeCopier) prune(ctx context.Context, path string, keep func(path string) bool, remove bool) (stay int, first string, err error) {
	for keys, more := sdk.Prefix(znode.Below(path)), true; more; {
		page, err := c.to.Range(ctx, keys, sdk.KeysOnly(), sdk.NoCount(), sdk.Limit(copyOps))
		if err != nil {
			return 0, "", err
		}
		var gone []string
		for _, kv := range page.KVs {
			keys.Key = kv.Key + "\x00"
			owner, isCounter := strings.CutSuffix(kv.Key, "//")
			path, isNode := znode.PathOf(kv.Key)
			if isCounter {
				path = cmp.Or(owner[len(znode.Keys)-1:], znode.Root)
			} else if isNode && kv.Session != 0 {
				path, _ = znode.Split(path)
			}
			switch {
			case !isNode && !isCounter, keep(path):
			case remove:
				if gone = append(gone, kv.Key); isNode {
					c.Deleted++
				}
			case isNode && kv.Session == 0:
				stay, first = stay+1, cmp.Or(first, path)
			}
		}
		if err := c.remove(ctx, gone); err != nil {
			return 0, "", err
		}
		more = page.More
	}
	return stay, first, nil
}

func (c *nodeCopier) remove(ctx context.Context, keys []string) (err error) {
	var t sdk.Txn
	for _, key := range keys {
		t.Then = append(t.Then, sdk.DeleteOp(sdk.One(key), false))
	}
	if len(keys) > 0 && !c.dry {
		_, err = repeated(ctx, c.to, t)
	}
	return err
}

package importer

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/frontend/zookeeper/source"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/sdk"
)

// maxZnodeDataBytes limits the data of an imported znode. ZooKeeper clients cannot write larger znodes to Conch either.
const maxZnodeDataBytes = 1 << 20

// ZnodeCopier writes the znodes of a ZooKeeper ensemble to a cell as keys. It implements [source.Target].
type ZnodeCopier struct {
	report.NodeImport
	client   destination
	rootPath string // the imported subtree; its ancestors are written only if they are missing
	dryRun   bool
	// OnCopied is called with the number of znodes after each call of Put.
	OnCopied      func(nodes int)
	reportedPaths map[string]bool // the paths that are already listed in Skipped or ForeignACL
}

// NewZnodeCopier returns a ZnodeCopier for the subtree at rootPath. With dryRun, znodes are counted but not written.
func NewZnodeCopier(client *sdk.Client, rootPath string, dryRun bool, onCopied func(nodes int)) *ZnodeCopier {
	return &ZnodeCopier{
		client:        destination{Client: client},
		rootPath:      rootPath,
		dryRun:        dryRun,
		OnCopied:      onCopied,
		reportedPaths: map[string]bool{},
	}
}

// Put writes znodes, batched into transactions.
func (c *ZnodeCopier) Put(ctx context.Context, list []*source.Node) error {
	var batch []*source.Node
	size := 0
	for _, n := range list {
		if !c.checkImportable(n) {
			continue
		}
		weight := len(n.Data) + 4*len(n.Path) + len(n.ACL)*znode.MaxID
		size += weight
		if size > maxTxnBytes {
			if err := c.writeBatch(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, weight
		}
		batch = append(batch, n)
		if n.Path != znode.Root {
			c.Nodes++
			c.Bytes += uint64(len(n.Data))
		}
	}
	c.OnCopied(len(list))
	return c.writeBatch(ctx, batch)
}

// checkImportable reports whether a znode can be written. It records skipped znodes and unsupported ACL schemes in the result.
func (c *ZnodeCopier) checkImportable(n *source.Node) bool {
	note := func(list *[]string) {
		if !c.reportedPaths[n.Path] {
			c.reportedPaths[n.Path], *list = true, append(*list, n.Path)
		}
	}
	if !znode.Valid(n.Path) || len(n.Data) > maxZnodeDataBytes ||
		slices.ContainsFunc(c.Skipped, func(above string) bool { return strings.HasPrefix(n.Path, above+"/") }) {
		note(&c.Skipped)
		return false
	}
	if slices.ContainsFunc(n.ACL, func(e znode.Entry) bool { return e.Scheme != znode.World && e.Scheme != znode.Digest }) {
		note(&c.ForeignACL)
	}
	return true
}

// writeBatch writes znodes and their sequence counters. The stored value of a znode depends on its key's version, so the keys
// are read first.
func (c *ZnodeCopier) writeBatch(ctx context.Context, list []*source.Node) error {
	if len(list) == 0 || c.dryRun {
		return nil
	}
	var look sdk.Txn
	for _, n := range list {
		look.Then = append(look.Then, sdk.RangeOp(sdk.One(znode.Key(n.Path)), sdk.KeysOnly()), sdk.RangeOp(sdk.One(znode.Children(n.Path))))
	}
	for {
		found, err := c.client.read(ctx, look)
		if err != nil {
			return err
		}
		var t sdk.Txn
		for i, n := range list {
			c.appendWrites(&t, n, firstKeyValue(found.Results[2*i]), firstKeyValue(found.Results[2*i+1]))
		}
		if r, err := c.client.write(ctx, t); err != nil || r.Succeeded {
			return err
		}
	}
}

func firstKeyValue(r sdk.OpResult) (kv sdk.KeyValue) {
	if len(r.Range.KVs) > 0 {
		kv = r.Range.KVs[0]
	}
	return kv
}

// appendWrites adds the writes for one znode to t, given the current key and sequence counter. The counter never decreases,
// because sequence numbers would then repeat.
func (c *ZnodeCopier) appendWrites(t *sdk.Txn, n *source.Node, current, counter sdk.KeyValue) {
	key, node := znode.Key(n.Path), n.Node
	untouchedRoot := n.Path == znode.Root && n.Version == 0 && n.ACLVersion == 0
	if above := len(n.Path) < len(c.rootPath); !untouchedRoot && !(above && (current.Version > 0 || n.Path == znode.Root)) {
		node.Czxid, node.Mzxid = current.CreateRevision, 0
		if n.Path == znode.Root {
			node.Czxid = 1 // the root znode has always existed
		}
		t.If = append(t.If, sdk.ModRevisionIs(key, sdk.Equal, current.ModRevision))
		t.Then = append(t.Then, sdk.PutOp(key, node.Value(znode.Record{Create: current.CreateRevision, Version: current.Version})))
	}
	if count, _ := strconv.ParseUint(string(counter.Value), 10, 64); n.Counter > count {
		t.If = append(t.If, sdk.ModRevisionIs(znode.Children(n.Path), sdk.Equal, counter.ModRevision))
		t.Then = append(t.Then, sdk.PutOp(znode.Children(n.Path), strconv.AppendUint(nil, n.Counter, 10)))
	}
}

// Delete deletes a znode and its descendants.
func (c *ZnodeCopier) Delete(ctx context.Context, path string) error {
	if !znode.Valid(path) {
		return nil
	}
	if _, _, err := c.Prune(ctx, path, func(string) bool { return false }, true); err != nil {
		return err
	}
	c.Deleted++
	return c.deleteKeys(ctx, []string{znode.Key(path)})
}

// Prune finds the znodes under path for which keep returns false. If remove is set, Prune deletes them with their sequence
// counters. Otherwise it returns their number and the first path. An ephemeral znode is kept as long as its parent is.
func (c *ZnodeCopier) Prune(
	ctx context.Context, path string, keep func(path string) bool, remove bool,
) (kept int, first string, err error) {
	for keys, more := sdk.Prefix(znode.Below(path)), true; more; {
		page, err := c.client.Range(ctx, keys, sdk.KeysOnly(), sdk.NoCount(), sdk.Limit(maxTxnOps))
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
				gone = append(gone, kv.Key)
				if isNode {
					c.Deleted++
				}
			case isNode && kv.Session == 0:
				kept, first = kept+1, cmp.Or(first, path)
			}
		}
		if err := c.deleteKeys(ctx, gone); err != nil {
			return 0, "", err
		}
		more = page.More
	}
	return kept, first, nil
}

func (c *ZnodeCopier) deleteKeys(ctx context.Context, keys []string) (err error) {
	var t sdk.Txn
	for _, key := range keys {
		t.Then = append(t.Then, sdk.DeleteOp(sdk.One(key), false))
	}
	if len(keys) > 0 && !c.dryRun {
		_, err = c.client.write(ctx, t)
	}
	return err
}

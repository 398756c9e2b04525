package importer

import (
	"context"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk"
)

// EtcdCopier writes the keys of an etcd cluster to a cell, batched into transactions.
type EtcdCopier struct {
	report.Import
	client        destination
	dryRun        bool
	pendingOps    []sdk.Op
	pendingBytes  int
	pendingKeys   map[string]bool // the keys in pendingOps; a transaction may write a key only once
	oversizedKeys map[string]bool // the keys whose name or current value exceeds the size limits
}

// NewEtcdCopier returns an EtcdCopier that writes through client. With dryRun, keys are counted but not written.
func NewEtcdCopier(client *sdk.Client, dryRun bool) *EtcdCopier {
	return &EtcdCopier{client: destination{Client: client}, dryRun: dryRun, oversizedKeys: map[string]bool{}}
}

// Result returns the totals of the import so far.
func (c *EtcdCopier) Result() report.Import {
	c.TooLarge = slices.Sorted(maps.Keys(c.oversizedKeys))
	return c.Import
}

// Put queues a key for writing. A key that has a lease or is too large is skipped and recorded in the result.
func (c *EtcdCopier) Put(ctx context.Context, kv *mvccpb.KeyValue) error {
	switch {
	case kv.GetLease() != 0:
		c.Leased++
		return nil
	case len(kv.GetKey()) > bounds.Key || len(kv.GetValue()) > bounds.Value:
		c.oversizedKeys[string(kv.GetKey())] = true
		return nil
	}
	c.Keys++
	c.Bytes += uint64(len(kv.GetKey()) + len(kv.GetValue()))
	return c.enqueue(ctx, string(kv.GetKey()), sdk.PutOp(string(kv.GetKey()), kv.GetValue()), len(kv.GetValue()))
}

// ApplyEvent queues the write for an etcd watch event. A key that gets a lease is deleted from the cell.
func (c *EtcdCopier) ApplyEvent(ctx context.Context, e *mvccpb.Event) error {
	key := string(e.GetKv().GetKey())
	delete(c.oversizedKeys, key)
	switch {
	case e.GetType() != mvccpb.Event_DELETE && e.GetKv().GetLease() == 0:
		return c.Put(ctx, e.GetKv())
	case len(key) > bounds.Key: // an oversized key was never copied
		return nil
	}
	return c.enqueue(ctx, key, sdk.DeleteOp(sdk.One(key), false), 0)
}

func (c *EtcdCopier) enqueue(ctx context.Context, key string, op sdk.Op, size int) error {
	size += len(key)
	if len(c.pendingOps) >= maxTxnOps || c.pendingBytes+size > maxTxnBytes || c.pendingKeys[key] {
		if err := c.Flush(ctx); err != nil {
			return err
		}
	}
	if c.pendingKeys == nil {
		c.pendingKeys = map[string]bool{}
	}
	c.pendingKeys[key] = true
	c.pendingOps, c.pendingBytes = append(c.pendingOps, op), c.pendingBytes+size
	return nil
}

// Flush writes the queued operations in one transaction.
func (c *EtcdCopier) Flush(ctx context.Context) error {
	if len(c.pendingOps) == 0 {
		return nil
	}
	ops := c.pendingOps
	c.pendingOps, c.pendingBytes, c.pendingKeys = nil, 0, nil
	if c.dryRun {
		return nil
	}
	_, err := c.client.write(ctx, sdk.Txn{Then: ops})
	return err
}

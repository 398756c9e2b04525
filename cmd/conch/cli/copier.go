package cli

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Bounds of a transaction of the copy.
const (
	copyOps   = 256
	copyBytes = 512 << 10
)

// copier writes keys, many in a transaction.
type copier struct {
	report.Import
	to    *sdk.Client
	dry   bool
	ops   []sdk.Op
	bytes int
	keys  map[string]bool // that ops write: a transaction does so once
	large map[string]bool // that do not fit as they are now
}

// result is what was copied.
func (c *copier) result() report.Import {
	c.TooLarge = slices.Sorted(maps.Keys(c.large))
	return c.Import
}

// put copies a key, or notes why it is left out.
func (c *copier) put(ctx context.Context, kv *mvccpb.KeyValue) error {
	switch {
	case kv.GetLease() != 0:
		c.Leased++
		return nil
	case len(kv.GetKey()) > bounds.Key || len(kv.GetValue()) > bounds.Value:
		c.large[string(kv.GetKey())] = true
		return nil
	}
	c.Keys++
	c.Bytes += uint64(len(kv.GetKey()) + len(kv.GetValue()))
	return c.add(ctx, string(kv.GetKey()), sdk.PutOp(string(kv.GetKey()), kv.GetValue()), len(kv.GetValue()))
}

// change copies an event. A key that gets a lease is left out from then on.
func (c *copier) change(ctx context.Context, e *mvccpb.Event) error {
	key := string(e.GetKv().GetKey())
	delete(c.large, key)
	switch {
	case e.GetType() != mvccpb.Event_DELETE && e.GetKv().GetLease() == 0:
		return c.put(ctx, e.GetKv())
	case len(key) > bounds.Key: // it was never copied
		return nil
	}
	return c.add(ctx, key, sdk.DeleteOp(sdk.One(key), false), 0)
}

func (c *copier) add(ctx context.Context, key string, op sdk.Op, size int) error {
	size += len(key)
	if len(c.ops) >= copyOps || c.bytes+size > copyBytes || c.keys[key] {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	if c.keys == nil {
		c.keys = map[string]bool{}
	}
	c.keys[key] = true
	c.ops, c.bytes = append(c.ops, op), c.bytes+size
	return nil
}

// flush writes what has gathered.
func (c *copier) flush(ctx context.Context) error {
	if len(c.ops) == 0 {
		return nil
	}
	ops := c.ops
	c.ops, c.bytes, c.keys = nil, 0, nil
	if c.dry {
		return nil
	}
	_, err := repeated(ctx, c.to, sdk.Txn{Then: ops})
	return err
}

// repeated runs a transaction that may run twice, until its outcome is known.
func repeated(ctx context.Context, to *sdk.Client, t sdk.Txn) (r sdk.TxnResult, err error) {
	for {
		if r, err = to.Txn(ctx, t); !errors.Is(err, sdk.ErrUnknownOutcome) || ctx.Err() != nil {
			return r, err
		}
	}
}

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

// surplus are keys here that the etcd does not have, among those of a prefix. One of them was copied earlier, and
// deleted in the etcd since, if it has a value that the etcd had. Keys of sessions are none: they are
// never copied.
type surplus struct {
	to      *sdk.Client
	dry     bool
	rest    sdk.KeyRange // not compared yet
	ended   bool         // there is no rest
	keys    map[string]bool
	batch   []copied
	bytes   int
	deleted uint64
}

// copied is a key with a value that the etcd had.
type copied struct {
	key   string
	value []byte
}

func newSurplus(to *sdk.Client, prefix string, dry bool) *surplus {
	return &surplus{to: to, dry: dry, rest: sdk.Prefix(prefix), keys: map[string]bool{}}
}

// page compares the keys here with a page of those of the etcd; nil: there is none any more. Keys of leases count as
// missing, as they are not copied.
func (s *surplus) page(ctx context.Context, list []*mvccpb.KeyValue) error {
	r, last := s.rest, ""
	there := make(map[string]bool, len(list))
	for _, kv := range list {
		if len(kv.GetKey()) <= bounds.Key {
			last = string(kv.GetKey())
			there[last] = kv.GetLease() == 0
		}
	}
	if s.ended || len(list) > 0 && last == "" {
		return nil
	}
	if last != "" {
		r.End = behind(last)
	}
	s.rest.Key, s.ended = r.End, r.End == s.rest.End
	for here, err := range s.to.RangePages(ctx, r, sdk.KeysOnly()) {
		if errors.Is(err, sdk.ErrPermissionDenied) { // who may only write cannot know
			return nil
		}
		if err != nil {
			return err
		}
		for _, kv := range here.KVs {
			if kv.Session == 0 && !there[kv.Key] {
				s.keys[kv.Key] = true
			}
		}
	}
	return nil
}

// behind returns the end of a range whose last key is this one. An end is no longer than a key.
func behind(key string) string {
	if len(key) < bounds.Key {
		return key + "\x00"
	}
	return sdk.Prefix(key).End
}

// history deletes what the etcd had until one of the events. It may have changed a key after the copy, and before it
// deleted it.
func (s *surplus) history(ctx context.Context, events []*mvccpb.Event) error {
	for _, e := range events {
		key, had := string(e.GetKv().GetKey()), e.GetPrevKv()
		if !s.keys[key] || had == nil || had.GetLease() != 0 || len(had.GetValue()) > bounds.Value {
			continue
		}
		size := 4*len(key) + len(had.GetValue()) // the transaction names the key so often
		if len(s.batch) == surplusOps || s.bytes+size > copyBytes {
			if err := s.flush(ctx); err != nil {
				return err
			}
		}
		s.batch, s.bytes = append(s.batch, copied{key, had.GetValue()}), s.bytes+size
	}
	return nil
}

// surplusOps is how many keys are deleted in one transaction. Each is a transaction of its own within it, with two
// compares.
const surplusOps = 100

// flush deletes the keys that have gathered, each if it has its value.
func (s *surplus) flush(ctx context.Context) error {
	batch := s.batch
	s.batch, s.bytes = nil, 0
	if len(batch) == 0 {
		return nil
	}
	t := sdk.Txn{}
	for _, x := range batch {
		one := sdk.Txn{
			If:   []sdk.Compare{sdk.ValueIs(x.key, sdk.Equal, x.value), sdk.SessionIs(x.key, sdk.Equal, 0)},
			Else: []sdk.Op{sdk.RangeOp(sdk.One(x.key), sdk.KeysOnly())},
		}
		if !s.dry {
			one.Then = []sdk.Op{sdk.DeleteOp(sdk.One(x.key), false)}
		}
		t.Then = append(t.Then, sdk.TxnOp(one))
	}
	done, err := repeated(ctx, s.to, t)
	if err != nil {
		return err
	}
	for i, r := range done.Results {
		// It may have been deleted by the same transaction, whose outcome was unknown.
		if gone := r.Txn.Succeeded || r.Txn.Results[0].Range.Count == 0; gone && s.keys[batch[i].key] {
			s.deleted++
			delete(s.keys, batch[i].key)
		}
	}
	return nil
}

// removeAll deletes all of them, whatever they have.
func (s *surplus) removeAll(ctx context.Context) error {
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(s.keys)), surplusOps) {
		t := sdk.Txn{}
		for _, key := range batch {
			t.Then = append(t.Then, sdk.TxnOp(sdk.Txn{
				If: []sdk.Compare{sdk.SessionIs(key, sdk.Equal, 0)}, Then: []sdk.Op{sdk.DeleteOp(sdk.One(key), false)},
			}))
		}
		if !s.dry {
			if _, err := repeated(ctx, s.to, t); err != nil {
				return err
			}
		}
		s.deleted += uint64(len(batch))
	}
	return nil
}

// first returns the first one, for a message.
func (s *surplus) first() string { return report.Text(slices.Min(slices.Collect(maps.Keys(s.keys)))) }

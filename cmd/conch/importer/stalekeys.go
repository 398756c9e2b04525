package importer

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk"
)

// StaleKeys tracks the keys under a prefix that exist in the cell but not in etcd. If such a key has a value that etcd once had,
// an earlier import copied it and etcd has since deleted it. Keys owned by a session are ignored, because an import never writes
// them.
type StaleKeys struct {
	client      destination
	dryRun      bool
	uncompared  sdk.KeyRange // the key range that has not been compared with etcd yet
	allCompared bool         // the whole prefix has been compared
	keys        map[string]bool
	batch       []deletionCandidate
	batchBytes  int
	deleted     uint64
}

// deletionCandidate is a stale key with a value that etcd once had. The key is deleted only if it still has this value.
type deletionCandidate struct {
	key   string
	value []byte
}

// NewStaleKeys returns an empty StaleKeys for the keys under prefix. With dryRun, deletions are counted but not applied.
func NewStaleKeys(client *sdk.Client, prefix string, dryRun bool) *StaleKeys {
	return &StaleKeys{client: destination{Client: client}, dryRun: dryRun, uncompared: sdk.Prefix(prefix), keys: map[string]bool{}}
}

// ComparePage compares the cell's keys with the next page of etcd's keys. An empty page marks the end. etcd keys with a lease
// count as missing, because they are not copied.
func (s *StaleKeys) ComparePage(ctx context.Context, list []*mvccpb.KeyValue) error {
	r, last := s.uncompared, ""
	there := make(map[string]bool, len(list))
	for _, kv := range list {
		if len(kv.GetKey()) <= bounds.Key {
			last = string(kv.GetKey())
			there[last] = kv.GetLease() == 0
		}
	}
	if s.allCompared || (len(list) > 0 && last == "") {
		return nil
	}
	if last != "" {
		r.End = rangeEndAfter(last)
	}
	s.uncompared.Key, s.allCompared = r.End, r.End == s.uncompared.End
	for here, err := range s.client.RangePages(ctx, r, sdk.KeysOnly()) {
		if errors.Is(err, sdk.ErrPermissionDenied) { // a client with write-only access cannot find stale keys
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

// rangeEndAfter returns the exclusive end of a range whose last key is key. The result never exceeds the maximum key length.
func rangeEndAfter(key string) string {
	if len(key) < bounds.Key {
		return key + "\x00"
	}
	return sdk.Prefix(key).End
}

// ApplyHistory queues the deletion of stale keys whose value matches the previous value in one of etcd's events. All events
// count, because etcd may have changed a key between the earlier import and the deletion.
func (s *StaleKeys) ApplyHistory(ctx context.Context, events []*mvccpb.Event) error {
	for _, e := range events {
		key, had := string(e.GetKv().GetKey()), e.GetPrevKv()
		if !s.keys[key] || had == nil || had.GetLease() != 0 || len(had.GetValue()) > bounds.Value {
			continue
		}
		size := 4*len(key) + len(had.GetValue()) // the transaction contains the key four times
		if len(s.batch) == maxDeletesPerTxn || s.batchBytes+size > maxTxnBytes {
			if err := s.Flush(ctx); err != nil {
				return err
			}
		}
		s.batch, s.batchBytes = append(s.batch, deletionCandidate{key, had.GetValue()}), s.batchBytes+size
	}
	return nil
}

// maxDeletesPerTxn is how many stale keys one transaction deletes. Each key needs a nested transaction with two comparisons.
const maxDeletesPerTxn = 100

// Flush deletes each queued key that still has the expected value.
func (s *StaleKeys) Flush(ctx context.Context) error {
	batch := s.batch
	s.batch, s.batchBytes = nil, 0
	if len(batch) == 0 {
		return nil
	}
	t := sdk.Txn{}
	for _, x := range batch {
		one := sdk.Txn{
			If:   []sdk.Compare{sdk.ValueIs(x.key, sdk.Equal, x.value), sdk.SessionIs(x.key, sdk.Equal, 0)},
			Else: []sdk.Op{sdk.RangeOp(sdk.One(x.key), sdk.KeysOnly())},
		}
		if !s.dryRun {
			one.Then = []sdk.Op{sdk.DeleteOp(sdk.One(x.key), false)}
		}
		t.Then = append(t.Then, sdk.TxnOp(one))
	}
	run := s.client.write
	if s.dryRun {
		run = s.client.read
	}
	done, err := run(ctx, t)
	if err != nil {
		return err
	}
	for i, r := range done.Results {
		// A missing key counts as deleted, because an earlier attempt with an unknown outcome may have deleted it.
		if gone := r.Txn.Succeeded || r.Txn.Results[0].Range.Count == 0; gone && s.keys[batch[i].key] {
			s.deleted++
			delete(s.keys, batch[i].key)
		}
	}
	return nil
}

// DeleteAll deletes all stale keys, regardless of their values.
func (s *StaleKeys) DeleteAll(ctx context.Context) error {
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(s.keys)), maxDeletesPerTxn) {
		t := sdk.Txn{}
		for _, key := range batch {
			t.Then = append(t.Then, sdk.TxnOp(sdk.Txn{
				If: []sdk.Compare{sdk.SessionIs(key, sdk.Equal, 0)}, Then: []sdk.Op{sdk.DeleteOp(sdk.One(key), false)},
			}))
		}
		if !s.dryRun {
			if _, err := s.client.write(ctx, t); err != nil {
				return err
			}
		}
		s.deleted += uint64(len(batch))
	}
	return nil
}

// Len returns the number of stale keys that have been found, less those that Flush has deleted.
func (s *StaleKeys) Len() int { return len(s.keys) }

// Deleted returns the number of stale keys that have been deleted.
func (s *StaleKeys) Deleted() uint64 { return s.deleted }

// First returns the first stale key in sort order, escaped for a message. At least one stale key must exist.
func (s *StaleKeys) First() string {
	return report.Escape(slices.Min(slices.Collect(maps.Keys(s.keys))))
}

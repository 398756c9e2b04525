package consul

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

const (
	keyPrefix     = "consul/" // prefix of the keys and lock names in the cell
	maxValueBytes = 512 << 10 // the same limit as in Consul

	// Limits on the result of a recursive read.
	maxListEntries = 100_000
	maxListBytes   = 64 << 20
)

// A value without flags and without a token is stored unchanged, so that conch kv can show it. Other values get a header line.
// releasedHeaderFormat is written only in the revision that also releases the lock. Both headers
// have the same length, so that a release fits into a full cell.
const (
	headerPrefix         = "\x00conch "
	headerFormat         = headerPrefix + "flags %d token %d\n"
	releasedHeaderFormat = headerPrefix + "flags %d freed %d\n"
)

// kvEntry is a key-value entry as Consul clients see it.
type kvEntry struct {
	LockIndex   uint64 // the fencing token with which the key was last acquired
	Key         string
	Flags       uint64
	Value       []byte
	Session     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64 // 0 if the key does not exist

	revision     uint64          // the revision of the last write to the key
	released     bool            // the last write also released the lock
	holder       *api.LockHolder // the holder of the key's lock, even if its token is not in the key yet; nil if the lock is free
	lockRevision uint64          // the revision of the last change to the key's lock
}

// encodeValue returns the value to store in the cell, with a header line if one is needed.
func (e *kvEntry) encodeValue() []byte {
	switch {
	case e.released:
		return append(fmt.Appendf(nil, releasedHeaderFormat, e.Flags, e.LockIndex), e.Value...)
	case e.Flags == 0 && e.LockIndex == 0 && !bytes.HasPrefix(e.Value, []byte(headerPrefix)):
		return e.Value
	}
	return append(fmt.Appendf(nil, headerFormat, e.Flags, e.LockIndex), e.Value...)
}

// decodeValue sets the entry's value, flags and token from a value that encodeValue returned.
func (e *kvEntry) decodeValue(stored []byte) {
	e.Value = stored
	if line, value, ok := bytes.Cut(stored, []byte("\n")); ok && bytes.HasPrefix(line, []byte(headerPrefix)) {
		for _, format := range []string{headerFormat, releasedHeaderFormat} {
			var flags, token uint64
			if _, err := fmt.Sscanf(string(line)+"\n", format, &flags, &token); err == nil {
				e.Flags, e.LockIndex, e.Value, e.released = flags, token, value, format == releasedHeaderFormat
				break
			}
		}
	}
	if len(e.Value) == 0 {
		e.Value = nil // null in JSON
	}
}

// newKVEntry builds an entry from a stored key and the record of its lock. Either may be nil.
func newKVEntry(incarnation uint64, kv, lock *api.KeyValue) *kvEntry {
	e := &kvEntry{
		Key:          strings.TrimPrefix(string(kv.GetKey()), keyPrefix),
		CreateIndex:  kv.GetCreateRevision(),
		lockRevision: lock.GetModRevision(),
	}
	e.decodeValue(kv.GetValue())
	if holders := decodeLockInfo(lock).GetHolders(); len(holders) > 0 {
		e.holder = holders[0]
	}
	if e.holder != nil && e.holder.GetToken() == e.LockIndex {
		e.Session = sessionUUID(incarnation, e.holder.GetSession())
	}
	e.setRevision(kv.GetModRevision())
	return e
}

// decodeLockInfo decodes the record of a lock. It returns nil for a missing record.
func decodeLockInfo(lock *api.KeyValue) *api.LockInfo {
	var info api.LockInfo
	if lock == nil || info.UnmarshalVT(lock.GetValue()) != nil {
		return nil
	}
	return &info
}

func (e *kvEntry) exists() bool { return e.ModifyIndex != 0 }

// isAcquired reports whether the holder of the lock has written its token into the key.
func (e *kvEntry) isAcquired() bool { return e.Session != "" }

// lockWasLost reports whether the grant whose token is in the key has ended without a write to the key, for example by session
// expiry.
func (e *kvEntry) lockWasLost() bool { return e.LockIndex != 0 && !e.released && !e.isAcquired() }

// setRevision derives the key's ModifyIndex from the revision of its last write.
//
// Losing the lock must change the index, but does not write the key. The revision of the lock's record is unsuitable, because it
// changes again when the lock delay ends and is later compacted away. So a key whose lock was lost gets the revision of its last
// write plus 1. That index is stable, and lower than the index of the next write, because the end of the grant took a revision
// of its own.
func (e *kvEntry) setRevision(revision uint64) {
	e.revision, e.ModifyIndex = revision, revision
	if e.lockWasLost() {
		e.ModifyIndex++
	}
}

// readEntry reads one key and its lock, and also returns the revision of the read.
func (c *httpCall) readEntry(ctx context.Context, key string) (*kvEntry, uint64, *api.Error) {
	list, revision, e := c.readEntries(ctx, []string{key}, 0)
	if e != nil {
		return nil, 0, e
	}
	return list[0], revision, nil
}

// readEntries reads keys and their locks at a revision, where 0 means the latest. It returns the revision that it read at.
func (c *httpCall) readEntries(ctx context.Context, keys []string, revision uint64) (list []*kvEntry, _ uint64, _ *api.Error) {
	incarnation, e := c.cellIncarnation(ctx)
	if e != nil {
		return nil, 0, e
	}
	q := &api.TxnRequest{}
	for _, key := range keys {
		q.Success = append(q.Success, frontend.Get(api.Space_KEYS, key), frontend.Get(api.Space_LOCKS, key))
	}
	for _, op := range q.Success {
		op.GetRange().Revision = revision
	}
	r, e := frontend.DoIdempotent[*api.TxnResponse](ctx, c.Client, q)
	if e.GetCode() == api.Code_LIMIT_REACHED && len(keys) > 1 { // the values do not fit into one response
		for half := range slices.Chunk(keys, (len(keys)+1)/2) {
			var part []*kvEntry
			part, revision, e = c.readEntries(ctx, half, revision)
			if e != nil {
				return nil, 0, e
			}
			list = append(list, part...)
		}
		return list, revision, nil
	}
	if e != nil {
		return nil, 0, e
	}
	for pair := range slices.Chunk(r.GetResults(), 2) {
		list = append(list, newKVEntry(incarnation, frontend.FirstRecord(pair[0].GetRange()), frontend.FirstRecord(pair[1].GetRange())))
	}
	return list, cmp.Or(revision, r.GetRevision()), nil
}

// readTree is readEntries for all keys with a prefix.
func (c *httpCall) readTree(ctx context.Context, under string, revision uint64) ([]*kvEntry, uint64, *api.Error) {
	incarnation, e := c.cellIncarnation(ctx)
	if e != nil {
		return nil, 0, e
	}
	keys, revision, e := c.readPrefix(ctx, &api.RangeRequest{Revision: revision}, under)
	if e != nil {
		return nil, 0, e
	}
	records, _, e := c.readPrefix(ctx, &api.RangeRequest{Space: api.Space_LOCKS, Revision: revision}, under)
	locks := map[string]*api.KeyValue{}
	for _, lock := range records {
		locks[string(lock.GetKey())] = lock
	}
	var list []*kvEntry
	for _, kv := range keys {
		list = append(list, newKVEntry(incarnation, kv, locks[string(kv.GetKey())]))
	}
	return list, revision, e
}

// readPrefix reads all records with a key prefix, at one revision.
func (c *httpCall) readPrefix(ctx context.Context, q *api.RangeRequest, under string) ([]*api.KeyValue, uint64, *api.Error) {
	q.Key, q.RangeEnd = []byte(under), []byte(frontend.PrefixEnd(under))
	return c.readAllPages(ctx, q)
}

// readAllPages reads all pages of a range at one revision, and returns that revision.
func (c *httpCall) readAllPages(ctx context.Context, q *api.RangeRequest) (list []*api.KeyValue, revision uint64, _ *api.Error) {
	q.Limit, q.NoCount = 10_000, true
	for size := 0; len(list) <= maxListEntries && size <= maxListBytes; {
		r, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.Client, q)
		if e != nil {
			return nil, 0, e
		}
		if q.Revision == 0 {
			q.Revision = r.GetRevision()
		}
		list, size = append(list, r.GetKvs()...), size+r.SizeVT()
		if !r.GetMore() {
			return list, q.Revision, nil
		}
		q.Key = append(bytes.Clone(list[len(list)-1].GetKey()), 0)
	}
	return nil, 0, listTooLarge()
}

func listTooLarge() *api.Error {
	return frontend.Invalid("the list exceeds the limit of %d keys or %d MiB: use a longer prefix", maxListEntries, maxListBytes>>20)
}

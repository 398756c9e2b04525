package zookeeper

import (
	"context"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/internal/sleep"
)

// Writes are optimistic: a transaction fails if a key that it compares has changed since it was read. A write that
// depends on a busy key would fail for as long as the key stays busy. So after one failure it reserves the keys that it
// compares, and all nodes hold back new writes of those keys until it is done.
//
// Reservations only decide the order of writes. A node that misses or ignores one causes another retry, never a wrong
// result. They travel as successive values of one key, which every node watches:
//
//	reserve HASH...   the hashes of the keys, in hexadecimal; the revision of this value identifies the reservation
//	release REVISION  also in hexadecimal
const (
	// reservationsKey is below znode.System, so clients never see it as a znode.
	reservationsKey = znode.Keys + "zookeeper//reservations"
	// reservationTTL limits how long a reservation holds writes back if its node fails.
	reservationTTL = 2 * time.Second
	// maxReservations is how many reservations a node tracks. It ignores further ones.
	maxReservations = 1024
	// rewatchDelay is the pause before the watch of reservationsKey is started again.
	rewatchDelay = 500 * time.Millisecond
)

// keyReservation gives one write priority over later writes to the same keys.
type keyReservation struct {
	keyHashes map[uint64]bool // the reserved keys, hashed with hashKey
	expires   time.Time
	released  chan struct{}
}

// reservationTable holds the active reservations of all nodes, as far as this node has seen them.
type reservationTable struct {
	mu         sync.Mutex
	byRevision map[uint64]*keyReservation
}

func hashKey(key []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(key) // writing to a hash never fails
	return h.Sum64()
}

// watchReservations watches reservationsKey until ctx ends.
func (rs *reservationTable) watchReservations(ctx context.Context, own cellClient) {
	for {
		// The error is ignored, because client writes already report why the cell is unavailable.
		_ = own.runWatch(ctx, &api.WatchRequest{Key: []byte(reservationsKey)},
			func(_ *coordinator.LocalStream, r *api.Response) (done bool) {
				for _, e := range r.GetWatch().GetEvents() {
					rs.apply(e.GetKv().GetModRevision(), string(e.GetKv().GetValue()))
				}
				return false
			})
		if !sleep.For(ctx, rewatchDelay) {
			return
		}
	}
}

// apply updates the table from a new value of reservationsKey. It ignores fields that it cannot parse.
func (rs *reservationTable) apply(revision uint64, value string) {
	verb, rest, _ := strings.Cut(value, " ")
	numbers := map[uint64]bool{}
	for field := range strings.FieldsSeq(rest) {
		if n, err := strconv.ParseUint(field, 16, 64); err == nil {
			numbers[n] = true
		}
	}
	now := time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for at, r := range rs.byRevision {
		if (verb == "release" && numbers[at]) || !now.Before(r.expires) {
			close(r.released)
			delete(rs.byRevision, at)
		}
	}
	if verb == "reserve" && len(rs.byRevision) < maxReservations {
		if rs.byRevision == nil {
			rs.byRevision = map[uint64]*keyReservation{}
		}
		rs.byRevision[revision] = &keyReservation{keyHashes: numbers, expires: now.Add(reservationTTL), released: make(chan struct{})}
	}
}

// blockingReservations returns the active reservations of keys that q writes. It omits reservations for whose revision skip
// returns true.
func (rs *reservationTable) blockingReservations(q *api.TxnRequest, skip func(revision uint64) bool) (list []*keyReservation) {
	rs.mu.Lock()
	active := maps.Clone(rs.byRevision)
	rs.mu.Unlock()
	if len(active) == 0 {
		return nil
	}
	var written []uint64
	for _, op := range q.GetSuccess() {
		for _, key := range [...][]byte{op.GetPut().GetKey(), op.GetPut().GetCounter(), op.GetDelete().GetKey()} {
			if len(key) > 0 {
				written = append(written, hashKey(key))
			}
		}
	}
	for revision, r := range active {
		if !skip(revision) && time.Now().Before(r.expires) && slices.ContainsFunc(written, func(h uint64) bool { return r.keyHashes[h] }) {
			list = append(list, r)
		}
	}
	return list
}

// wait blocks until the reservation is released or expires. It returns an error if ctx ends first.
func (r *keyReservation) wait(ctx context.Context) error {
	expiry := time.NewTimer(time.Until(r.expires))
	defer expiry.Stop()
	select {
	case <-r.released:
	case <-expiry.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// reserveKeys reserves the keys that a transaction compares, and returns the revision of the reservation. It returns 0 if
// the cell does not store the reservation, for example because the cell is full.
func (c cellClient) reserveKeys(ctx context.Context, q *api.TxnRequest) (revision uint64) {
	value := []byte("reserve")
	for _, x := range slices.CompactFunc(slices.Clone(q.GetCompares()), func(a, b *api.Compare) bool {
		return string(a.GetKey()) == string(b.GetKey())
	}) {
		value = strconv.AppendUint(append(value, ' '), hashKey(x.GetKey()), 16)
	}
	return c.publishReservation(ctx, value)
}

// publishRelease ends a reservation. If that fails, the reservation expires.
func (c cellClient) publishRelease(ctx context.Context, revision uint64) {
	c.publishReservation(ctx, strconv.AppendUint([]byte("release "), revision, 16))
}

func (c cellClient) publishReservation(ctx context.Context, value []byte) (revision uint64) {
	ctx, cancel := context.WithTimeout(ctx, reservationTTL)
	defer cancel()
	put := &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(reservationsKey), Value: value}}}
	resp, _ := callCell[*api.TxnResponse](ctx, c, &api.TxnRequest{Cell: c.cell, Success: []*api.Op{put}})
	return resp.GetRevision()
}

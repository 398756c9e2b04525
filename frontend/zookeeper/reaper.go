package zookeeper

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/internal/sleep"
)

// The pause after a sweep is sweepIntervalFactor times the sweep's duration, within these limits. The maximum is ZooKeeper's own
// interval.
const (
	minSweepInterval, maxSweepInterval = 2 * time.Second, time.Minute
	sweepIntervalFactor                = 50
)

// reaper deletes container and TTL znodes when they expire. It finds them by scanning values, because their clients may lack
// permission to write an index under other keys.
type reaper struct {
	cellClient
	expirablePaths  map[string]struct{} // paths of the known container and TTL znodes
	scannedRevision uint64              // expirablePaths is complete up to this revision
}

// runReaper sweeps expired znodes while this node is the leader, until ctx ends. It is safe for two nodes to sweep at once.
func (d *server) runReaper(ctx context.Context) {
	var r *reaper
	for interval := minSweepInterval; sleep.For(ctx, interval); {
		if at := d.local.NodeStatus(); at.Leader != at.Node {
			r, interval = nil, minSweepInterval
			continue
		}
		if r == nil {
			r = &reaper{cellClient: d.systemClient(), expirablePaths: map[string]struct{}{}}
		}
		began := time.Now()
		err := r.scanForExpirable(ctx)
		if err == nil {
			err = r.sweep(ctx)
		}
		if _, lasting := toZooKeeperCode(err); lasting {
			d.log.Warn().Err(err).Msg("cannot delete container and TTL znodes")
		}
		interval = min(max(sweepIntervalFactor*time.Since(began), minSweepInterval), maxSweepInterval)
	}
}

// scanForExpirable records the container and TTL znodes that were written since the previous scan.
func (r *reaper) scanForExpirable(ctx context.Context) error {
	now := r.local.NodeStatus().Revision
	if now == r.scannedRevision {
		return nil
	}
	q := &api.RangeRequest{
		Key:            []byte(znode.Keys),
		RangeEnd:       []byte(znode.End(znode.Keys)),
		MinModRevision: r.scannedRevision + 1,
		NoCount:        true,
	}
	err := r.forEachPage(ctx, q, func(page *api.RangeResponse) error {
		for _, kv := range page.GetKvs() {
			if path, ok := znode.PathOf(string(kv.GetKey())); ok && isExpirable(znode.Of(tree.RecordOf(kv))) {
				r.expirablePaths[path] = struct{}{}
			}
		}
		return nil
	})
	if err == nil {
		r.scannedRevision = now
	}
	return err
}

func isExpirable(n *znode.Node) bool { return n != nil && (n.Container || n.TTL > 0) }

// sweep deletes expired znodes, and stops tracking znodes that no longer exist.
func (r *reaper) sweep(ctx context.Context) error {
	for paths := range slices.Chunk(slices.Sorted(maps.Keys(r.expirablePaths)), maxBatchOps/2) {
		var wants tree.Wants
		for _, path := range paths {
			wants.AddReads(&tree.Op{Verb: tree.Reap, Path: path})
		}
		now, err := r.cellTimeMillis(ctx)
		if err != nil {
			return err
		}
		view, err := r.readView(ctx, &wants, readOptions{allowPaging: true})
		if err != nil {
			return err
		}
		for _, path := range paths {
			if !isExpirable(view.Get(path).Node) {
				delete(r.expirablePaths, path)
			} else if err := r.deleteIfDue(ctx, view, path, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteIfDue deletes a znode that has expired according to view, unless the znode has changed since.
func (r *reaper) deleteIfDue(ctx context.Context, view *tree.View, path string, now int64) (err error) {
	draft := view.Draft(tree.Writer{Now: now})
	if _, code := draft.Apply(&tree.Op{Verb: tree.Reap, Path: path, Version: tree.AnyVersion}); code != tree.OK {
		return nil
	}
	for _, lean := range []bool{false, true} {
		q := draft.Txn(lean).Request
		q.Cell = r.cell
		_, err = callCell[*api.TxnResponse](ctx, r.cellClient, q)
		if asCellError(err).GetCode() != api.Code_NO_SPACE {
			break
		}
	}
	return err
}

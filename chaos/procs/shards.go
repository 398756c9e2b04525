//go:build linux

package procs

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
)

const (
	shardCount       = 8
	shardWorkerCount = 3
	shardTTL         = 4 * time.Second
	shardLockDelay   = 1500 * time.Millisecond
	// shardStopTime is how long a shard's work continues after its cancellation.
	shardStopTime = 500 * time.Millisecond
	// shardStallLimit is the longest host stall that the lock delay must cover.
	shardStallLimit = time.Second
)

// shardFleet is a group of sharded workers in the cell of the commands.
type shardFleet struct {
	workers []*shardWorker
	ledger  shardLedger
	rng     *rand.Rand
}

type shardWorker struct {
	gate *clientGate

	mu   sync.Mutex
	stop context.CancelFunc // Makes the worker leave the group and join again. Nil until the worker has started.
}

// shardLedger records which worker runs each shard, and the starts that break a guarantee.
type shardLedger struct {
	mu        sync.Mutex
	owners    [shardCount][]int // The workers that run each shard.
	tokens    [shardCount]sdk.Token
	movedAt   [shardCount]instant // The latest planned move of each shard began after this time.
	conflicts []shardConflict
}

type shardConflict struct {
	at   instant
	what string
	// isCertain means that no stall can explain the conflict. The previous owner held its lease when its move began, and less than the
	// lock delay has passed since.
	isCertain bool
}

// noteMove records that the owner of a shard has begun a planned move after the given time.
func (l *shardLedger) noteMove(after instant, shard int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.movedAt[shard] = after
}

// begin records that a worker starts a shard, and returns the function that records the end.
func (l *shardLedger) begin(at instant, worker, shard int, token sdk.Token) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	start := fmt.Sprintf("worker %d started shard %d with token %d", worker, shard, token)
	switch {
	case len(l.owners[shard]) > 0:
		what := fmt.Sprintf("%s while worker %d was running it", start, l.owners[shard][0])
		l.conflicts = append(l.conflicts, shardConflict{at: at, what: what, isCertain: at-l.movedAt[shard] < shardLockDelay})
	case token <= l.tokens[shard]:
		l.conflicts = append(l.conflicts, shardConflict{at: at, what: fmt.Sprintf("%s after token %d", start, l.tokens[shard])})
	}
	l.owners[shard], l.tokens[shard] = append(l.owners[shard], worker), token
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.owners[shard], worker)
		l.owners[shard] = slices.Delete(l.owners[shard], i, i+1)
	}
}

// shares returns how many shards each worker runs, and whether every shard has one owner and the shares differ by at most one.
func (l *shardLedger) shares() (shares []int, areEven bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	shares, areEven = make([]int, shardWorkerCount), true
	for _, owners := range l.owners {
		areEven = areEven && len(owners) == 1
		for _, worker := range owners {
			shares[worker]++
		}
	}
	return shares, areEven && slices.Max(shares)-slices.Min(shares) <= 1
}

// violations returns the conflicts that no stall of the host explains.
func (l *shardLedger) violations(outages []outage) (list []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conflicts {
		if c.isCertain || hostStallTime(outages, c.at-shardTTL-shardLockDelay, c.at) <= shardStallLimit {
			list = append(list, fmt.Sprintf("shards: at %v, %s", c.at, c.what))
		}
	}
	return list
}

// startShardWorkers starts the sharded workers, which run until ctx ends.
func (r *runner) startShardWorkers(ctx context.Context, wg *sync.WaitGroup) error {
	r.shards.rng = rand.New(rand.NewPCG(r.cfg.seed, 4))
	for i := range shardWorkerCount {
		w := &shardWorker{gate: newClientGate()}
		client, err := sdk.Dial(ctx, sdk.Config{
			Endpoints: r.cluster.Endpoints(), Cell: commandCell, Name: fmt.Sprint("shards-", i),
			Dial: w.gate.dial, DialTimeout: readyTimeout, Slog: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		r.shards.workers = append(r.shards.workers, w)
		wg.Go(func() {
			defer client.Close()
			r.runShardWorker(ctx, i, w, client)
		})
	}
	return nil
}

// runShardWorker keeps one worker in the group until ctx ends.
func (r *runner) runShardWorker(ctx context.Context, index int, w *shardWorker, client *sdk.Client) {
	work := func(ctx context.Context, shard int, token sdk.Token) error {
		defer r.shards.ledger.begin(now(), index, shard, token)()
		r.history.Count("start of a shard")
		var runningAt instant // ctx was not done yet at this time.
		for at := now(); ctx.Err() == nil; at = now() {
			runningAt = at
			recorder.Sleep(ctx, 100*time.Millisecond)
		}
		if strings.Contains(context.Cause(ctx).Error(), "moves to worker") {
			r.shards.ledger.noteMove(runningAt, shard)
		}
		time.Sleep(shardStopTime)
		return nil
	}
	for ctx.Err() == nil {
		membership, stop := context.WithCancel(ctx)
		w.mu.Lock()
		w.stop = stop
		w.mu.Unlock()
		err := shards.Lead(membership, client, "orders", shardCount, work,
			shards.WithTTL(shardTTL), shards.WithLockDelay(shardLockDelay), shards.WithLogger(slog.New(slog.DiscardHandler)))
		gaveUp := membership.Err() == nil
		stop()
		if gaveUp {
			r.history.Violation("shards: worker %d has given up: %v", index, err)
			return
		}
	}
}

// disturb restarts random workers, or blocks their traffic for up to twice their TTL, until ctx ends. All workers are connected when
// disturb returns.
func (f *shardFleet) disturb(ctx context.Context) {
	for recorder.Sleep(ctx, time.Second); ctx.Err() == nil; recorder.Sleep(ctx, 2*time.Second) {
		w := f.workers[f.rng.IntN(len(f.workers))]
		if f.rng.IntN(3) == 0 {
			w.gate.blockTraffic()
			recorder.Sleep(ctx, time.Duration(f.rng.Int64N(int64(2*shardTTL))))
			w.gate.heal()
			continue
		}
		w.mu.Lock()
		if w.stop != nil {
			w.stop()
		}
		w.mu.Unlock()
	}
}

// awaitEvenShares waits until the shards are spread evenly again after all faults have healed, and records a violation after a timeout.
func (r *runner) awaitEvenShares(ctx context.Context, since instant) {
	for ; ctx.Err() == nil; recorder.Sleep(ctx, 20*time.Millisecond) {
		shares, areEven := r.shards.ledger.shares()
		if areEven {
			return
		}
		if took := now() - since; progressOverdue(took, hostStallTime(r.outages.listOutages(), since, now())) {
			r.history.Violation("liveness: %v after all faults had healed, the workers ran %v of %d shards, which is not an even split",
				took.Round(time.Millisecond), shares, shardCount)
			return
		}
	}
}

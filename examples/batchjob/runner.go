package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// lockName is the name of the lock that the runners compete for.
const lockName = "ledger"

// runner processes files until the inbox is empty.
type runner struct {
	store       store
	endpoints   []string
	name        string
	ttl         time.Duration
	pace        time.Duration
	withoutLock bool
	out         io.Writer

	processed, skipped, rejected, locksLost int
}

func (r *runner) run(ctx context.Context) error {
	if err := r.store.createDirs(); err != nil {
		return err
	}
	if r.withoutLock {
		return r.runUnlocked(ctx)
	}
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Name, cfg.SessionTTL = "batchjob "+r.name, r.ttl
	if len(r.endpoints) > 0 {
		cfg.Endpoints = r.endpoints
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	for empty := false; !empty; {
		err := client.Do(ctx, lockName, func(ctx context.Context, token sdk.Token) (err error) {
			empty, err = r.processNextFile(ctx, token)
			return err
		})
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return fmt.Errorf("%s was stopped: %w", r.name, err)
		case errors.Is(err, fence.ErrStale):
			// Another runner holds the lock now. Nothing was written, so try again.
			r.rejected++
			r.logf("write rejected: %v", err)
			empty = false
		case errors.Is(err, sdk.ErrSessionExpired), errors.Is(err, sdk.ErrSessionEnded), errors.Is(err, sdk.ErrBroken):
			// The next iteration acquires the lock again. The ledger records which files were processed.
			r.locksLost++
			r.logf("lost the lock: %v", err)
			empty = false
		default:
			return err
		}
	}
	r.logf("done: %d files processed, %d already in the ledger, %d writes rejected, %d locks lost",
		r.processed, r.skipped, r.rejected, r.locksLost)
	return nil
}

// processNextFile processes the first file in the inbox, or reports that the inbox is empty. ctx is canceled if the lock is lost.
func (r *runner) processNextFile(ctx context.Context, token sdk.Token) (empty bool, err error) {
	current, err := r.store.advanceFence(token)
	if err != nil {
		return false, err
	}
	names, err := r.store.pendingFiles()
	if err != nil || len(names) == 0 {
		return err == nil, err
	}
	name := names[0]
	if r.withoutLock { // without a lock, the runners do not agree on the next file
		name = names[rand.IntN(len(names))]
	}
	if current.containsFile(name) { // a runner processed the file, and died before moving it
		r.skipped++
		r.logf("token %d  %s is already in the ledger", token, name)
		return false, r.store.moveToDone(name)
	}
	orders, err := readOrders(r.store.inboxPath(name))
	if errors.Is(err, fs.ErrNotExist) { // this runner was paused, and a newer holder has moved the file
		_, staleErr := r.store.advanceFence(token)
		return false, cmp.Or(staleErr, err)
	}
	if err != nil {
		return false, err
	}
	current.addFile(name, token, orders)
	select {
	case <-time.After(r.pace):
	case <-ctx.Done():
	}
	if ctx.Err() != nil { // the lock was lost, or the runner is stopping; nothing was written
		return false, context.Cause(ctx)
	}
	if err := r.store.writeLedger(current, token); err != nil {
		return false, err
	}
	r.processed++
	cents := int64(0)
	for _, o := range orders {
		cents += o.cents
	}
	r.logf("token %d  %s  %d orders, %s", token, name, len(orders), formatCents(cents))
	return false, r.store.moveToDone(name)
}

// runUnlocked shows what goes wrong without a lock. Every runner uses the same token, so the ledger cannot reject any of them.
func (r *runner) runUnlocked(ctx context.Context) error {
	for {
		empty, err := r.processNextFile(ctx, 1)
		if errors.Is(err, context.Canceled) || empty {
			return err
		}
		if err != nil {
			r.logf("continuing after an error: %v", err) // another runner moved the file
		}
	}
}

func (r *runner) logf(format string, args ...any) {
	fmt.Fprintf(r.out, r.name+"  "+format+"\n", args...)
}

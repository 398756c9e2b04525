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

// runner books files until the inbox is empty.
type runner struct {
	store     store
	endpoints []string
	name      string
	ttl       time.Duration
	pace      time.Duration
	unlocked  bool
	out       io.Writer

	booked, found, refused, lost int
}

func (r *runner) run(ctx context.Context) error {
	if err := r.store.create(); err != nil {
		return err
	}
	if r.unlocked {
		return r.runUnlocked(ctx)
	}
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: r.endpoints, Name: "batchjob " + r.name, SessionTTL: r.ttl})
	if err != nil {
		return err
	}
	defer client.Close()
	for empty := false; !empty; {
		err := client.Do(ctx, lockName, func(ctx context.Context, token sdk.Token) (err error) {
			empty, err = r.next(ctx, token)
			return err
		})
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return fmt.Errorf("%s was stopped: %w", r.name, err)
		case errors.Is(err, fence.ErrStale):
			// Another runner holds the lock now. Nothing was written, so try again.
			r.refused++
			r.say("refused: %v", err)
			empty = false
		case errors.Is(err, sdk.ErrSessionExpired), errors.Is(err, sdk.ErrSessionEnded), errors.Is(err, sdk.ErrBroken):
			// The next iteration acquires the lock again. The ledger records which files were booked.
			r.lost++
			r.say("lost the lock: %v", err)
			empty = false
		default:
			return err
		}
	}
	r.say("finds the inbox empty: %d files booked, %d found booked, %d times refused, the lock lost %d times", r.booked, r.found, r.refused, r.lost)
	return nil
}

// next books the first file in the inbox, or reports that the inbox is empty. ctx is canceled if the lock is lost.
func (r *runner) next(ctx context.Context, token sdk.Token) (empty bool, err error) {
	book, err := r.store.advance(token)
	if err != nil {
		return false, err
	}
	names, err := r.store.waiting()
	if err != nil || len(names) == 0 {
		return err == nil, err
	}
	name := names[0]
	if r.unlocked { // without a lock, the runners do not agree on the next file
		name = names[rand.IntN(len(names))]
	}
	if book.booked(name) { // a runner booked the file, and died before moving it
		r.found++
		r.say("token %d  %s is in the ledger already", token, name)
		return false, r.store.finish(name)
	}
	orders, err := readOrders(r.store.inbox(name))
	if errors.Is(err, fs.ErrNotExist) { // this runner was paused, and a newer holder has moved the file
		_, staleErr := r.store.advance(token)
		return false, cmp.Or(staleErr, err)
	}
	if err != nil {
		return false, err
	}
	book.book(name, token, orders)
	select {
	case <-time.After(r.pace):
	case <-ctx.Done():
	}
	if ctx.Err() != nil { // the lock was lost, or the runner is stopping; nothing was written
		return false, context.Cause(ctx)
	}
	if err := r.store.write(book, token); err != nil {
		return false, err
	}
	r.booked++
	cents := int64(0)
	for _, o := range orders {
		cents += o.cents
	}
	r.say("token %d  %s  %d orders, %s", token, name, len(orders), money(cents))
	return false, r.store.finish(name)
}

// runUnlocked shows what goes wrong without a lock. Every runner uses the same token, so the ledger cannot reject any of them.
func (r *runner) runUnlocked(ctx context.Context) error {
	for {
		empty, err := r.next(ctx, 1)
		if errors.Is(err, context.Canceled) || empty {
			return err
		}
		if err != nil {
			r.say("went on after: %v", err) // another runner moved the file
		}
	}
}

func (r *runner) say(format string, args ...any) {
	fmt.Fprintf(r.out, r.name+"  "+format+"\n", args...)
}

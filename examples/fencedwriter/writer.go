package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// aboutToWrite is the end of the line that a writer prints just before it writes.
const aboutToWrite = "next is the write"

// writer makes one deposit.
type writer struct {
	settings
	name  string
	cents int64
	hold  bool
	in    io.Reader
	out   io.Writer
}

func (w *writer) run(ctx context.Context) error {
	db, err := openDatabase(ctx, w.dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Name = "fencedwriter " + w.name
	if len(w.endpoints) > 0 {
		cfg.Endpoints = w.endpoints
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		err := w.tryDeposit(ctx, db, client)
		switch {
		case errors.Is(err, fence.ErrStale):
			w.logf("was rejected: %v", err)
		case ctx.Err() != nil:
			return err
		case errors.Is(err, sdk.ErrLost):
			w.logf("detected that it lost the lock, and wrote nothing")
		default:
			return err
		}
		w.logf("retries with a new lock")
	}
}

// tryDeposit acquires the lock, advances the fence, reads the balance, and writes the new balance with the lock's fencing token.
func (w *writer) tryDeposit(ctx context.Context, db *sql.DB, client *sdk.Client) error {
	session, err := client.NewSession(ctx, sdk.WithTTL(w.ttl))
	if err != nil {
		return err
	}
	defer session.Close(context.WithoutCancel(ctx))
	lock, err := session.Lock(ctx, accountLockName(w.account))
	if err != nil {
		return err
	}
	if w.fence == fenceOn {
		if err := (fence.SQL{}).Advance(ctx, db, accountLockName(w.account), lock.Token()); err != nil {
			return err
		}
	}
	cents, err := readBalance(ctx, db, w.account)
	if err != nil {
		return err
	}
	w.logf("holds the lock with token %d and reads a balance of %s", lock.Token(), formatCents(cents))
	if err := lock.Err(); err != nil {
		return err
	}
	// The process can be paused for any length of time between here and the database's token check.
	if w.hold {
		w.hold = false
		w.logf("confirmed that it holds the lock; %s", aboutToWrite)
		if _, err := bufio.NewReader(w.in).ReadString('\n'); err != nil {
			return fmt.Errorf("wait for a line: %w", err)
		}
	}
	if err := writeBalance(ctx, db, w.account, cents+w.cents, lock.Token(), w.fence != fenceOff); err != nil {
		return err
	}
	w.logf("wrote %s + %s = %s with token %d", formatCents(cents), formatCents(w.cents), formatCents(cents+w.cents), lock.Token())
	if err := lock.Unlock(ctx); err != nil {
		w.logf("detected after its write that it had lost the lock: %v", err)
	}
	return nil
}

func (w *writer) logf(format string, args ...any) {
	fmt.Fprintf(w.out, w.name+" "+format+"\n", args...)
}

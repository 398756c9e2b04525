package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"github.com/conch-lock/conch/sdk"
)

// errConcurrentRunner means that two runners worked at the same time.
var errConcurrentRunner = errors.New("another runner is active")

// runUnderConchLock processes the inbox as a command run by conch lock, which passes the fencing token. After SIGTERM, it finishes the
// current file and returns.
//
// The runner holds a file lock while it runs, only to detect two runners working at once. The file lock does not replace Conch's lock,
// which works across machines.
func (r *runner) runUnderConchLock(ctx context.Context) error {
	token, err := strconv.ParseUint(os.Getenv("CONCH_TOKEN"), 10, 64)
	if err != nil {
		return fmt.Errorf("%w: CONCH_TOKEN is %q: run this command under conch lock", errUsage, os.Getenv("CONCH_TOKEN"))
	}
	if err := r.store.createDirs(); err != nil {
		return err
	}
	guard, err := os.OpenFile(r.store.ledgerPath()+".runner", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer guard.Close()
	if err := syscall.Flock(int(guard.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("%s: %w: %w", guard.Name(), errConcurrentRunner, err)
	}
	r.logf("token %d  started", token)
	for ctx.Err() == nil {
		empty, err := r.processNextFile(context.WithoutCancel(ctx), sdk.Token(token))
		if err != nil {
			return err
		}
		if empty {
			r.logf("token %d  done: the inbox is empty after %d files", token, r.processed)
			return nil
		}
	}
	r.logf("token %d  stopped by a signal after %d files", token, r.processed)
	return nil
}

// Worker is a user's Go program with default settings and without a signal handler. The workers of all languages take the arguments
// CALL WORK WAIT, and use the name "billing/outbox".
//
// CALL is lock, lead, once, or background. With once, the work is a yearly job with two attempts; Go has no such call. With background,
// the lock call runs beside the main code, which reads lines:
//
//	cancel   cancel the call, and read on
//	timeout  in asyncio: let a timeout around the call expire, and read on
//	close    close the client, and end
//	return   end, and close the client only if the language does that on the way out
//	fail     fail
//
// WAIT is the timeout of the lock call in seconds, or 0. WORK is one of these:
//
//	steps   print "working" every 0.1 s until the lock is lost
//	brief   print "working", and return
//	fail    print "working", and fail
//	exit    print "working", and exit from the process
//	hang    print "working", and block for ever
//	gated   print "working", and return when the file in the variable GATE exists
//	child   run the script in the variable CHILD, and send it SIGTERM after a loss or cancellation
//	nested  print "outer", and do brief work under the lock "inner"
//
// With lead, WORK can also be unhealthy. That is hang with a health check, which has the default settings and fails once the work has
// printed "working".
//
// After the call, a worker prints "ended" with the outcome: done, lost, not-granted or error. It then keeps its client open. For each
// line of input, it repeats the lock call with a timeout of 2 s. If a worker has an event loop, SIGUSR2 blocks the loop for the time in
// the variable BLOCK_SECONDS.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

type worker struct {
	client *sdk.Client
	kind   string
}

var hasWorked atomic.Bool

func main() {
	call := os.Args[1]
	wait, err := time.ParseDuration(os.Args[3] + "s")
	if err != nil {
		log.Fatal(err)
	}
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.ConnectOnFirstUse = call == "lead"
	cfg.Slog = slog.New(slog.NewTextHandler(os.Stderr, nil))
	client, err := sdk.Dial(context.Background(), cfg)
	if err != nil {
		report(err)
		return
	}
	defer client.Close()

	w, input := worker{client, os.Args[2]}, bufio.NewScanner(os.Stdin)
	switch call {
	case "background":
		ctx, cancel := context.WithCancel(context.Background())
		go w.lock(ctx, wait)
		for input.Scan() && input.Text() == "cancel" {
			cancel()
		}
		if input.Text() == "fail" {
			log.Fatal("the main code fails")
		}
		return
	case "lead":
		w.lead()
	default:
		w.lock(context.Background(), wait)
	}
	for input.Scan() {
		w.lock(context.Background(), 2*time.Second)
	}
}

func (w worker) lead() {
	var options []sdk.CampaignOption
	if w.kind == "unhealthy" {
		options = append(options, sdk.WithHealthCheck(sdk.HealthCheck{Check: func(context.Context) error {
			if hasWorked.Load() {
				return errors.New("the work hangs")
			}
			return nil
		}}))
	}
	report(w.client.Lead(context.Background(), "billing/outbox", w.work, options...))
}

func (w worker) lock(ctx context.Context, wait time.Duration) {
	var options []sdk.LockOption
	if wait > 0 {
		options = append(options, sdk.WithWait(wait))
	}
	report(w.client.Do(ctx, "billing/outbox", w.work, options...))
}

func (w worker) work(ctx context.Context, _ sdk.Token) error {
	switch w.kind {
	case "nested":
		fmt.Println("outer")
		return w.client.Do(ctx, "inner", worker{w.client, "brief"}.work)
	case "child":
		child := exec.CommandContext(ctx, os.Getenv("CHILD"))
		child.Stdout = os.Stdout
		child.Cancel = func() error { return child.Process.Signal(syscall.SIGTERM) }
		return child.Run()
	}
	fmt.Println("working")
	hasWorked.Store(true)
	switch w.kind {
	case "fail":
		return errors.New("the work fails")
	case "exit":
		os.Exit(3)
	case "hang", "unhealthy":
		time.Sleep(time.Hour)
	}
	for w.kind == "steps" {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
			fmt.Println("working")
		}
	}
	return nil
}

func report(err error) {
	switch {
	case err == nil:
		fmt.Println("ended done")
	case errors.Is(err, sdk.ErrLost):
		fmt.Println("ended lost", err)
	case errors.Is(err, sdk.ErrHeld), errors.Is(err, sdk.ErrWaitTimedOut):
		fmt.Println("ended not-granted", err)
	default:
		fmt.Println("ended error", err)
	}
}

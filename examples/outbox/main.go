// Command outbox is the leader service of the Go guide. Of all its replicas, one works at a time.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.ConnectOnFirstUse = true // start even while the cluster is down
	cfg.Slog = slog.New(slog.NewTextHandler(os.Stdout, nil))
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if err := relay(ctx, client, sendBatch); ctx.Err() == nil {
		log.Fatal(err)
	}
}

// relay calls send repeatedly while this replica leads, until ctx is done.
func relay(ctx context.Context, client *sdk.Client, send func(context.Context, *sdk.Leadership) error) error {
	return client.Lead(ctx, "billing/outbox", func(ctx context.Context, _ sdk.Token) error {
		leadership, _ := sdk.LeadershipOf(ctx)
		for ctx.Err() == nil {
			// Only a loss cancels this context, so a batch can finish after SIGTERM.
			if err := send(leadership.Context(), leadership); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

// sendBatch does some work, and records it with a write that checks the fencing token.
func sendBatch(ctx context.Context, leadership *sdk.Leadership) error {
	fmt.Println("working")
	time.Sleep(100 * time.Millisecond)
	saved, err := leadership.Session().Txn(ctx, sdk.Txn{
		If:   []sdk.Compare{sdk.LockHeld("billing/outbox", leadership.Token())},
		Then: []sdk.Op{sdk.PutOp("billing/outbox/sent", []byte(time.Now().String()))},
	})
	if err == nil && !saved.Succeeded {
		return sdk.ErrNotHolder
	}
	return err
}

// Command outbox is the leader service of the Go guide. Of all its replicas, one at a time drains a table in PostgreSQL.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

const name = "billing/outbox"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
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

	box := outbox{pool, func(_ context.Context, message string) error {
		fmt.Println(message) // publish to your broker here
		return nil
	}}
	if err := relay(ctx, client, box.advanceFence, box.sendBatch); ctx.Err() == nil {
		log.Fatal(err)
	}
}

// relay calls begin in each term of this replica, and then send repeatedly, until ctx is done.
func relay(ctx context.Context, client *sdk.Client, begin, send func(context.Context, sdk.Token) error) error {
	var progressAt atomic.Pointer[time.Time] // nil on a standby
	check := func(context.Context) error {
		if at := progressAt.Load(); at != nil && time.Since(*at) > time.Minute {
			return errors.New("no batch has finished for a minute")
		}
		return nil
	}
	return client.Lead(ctx, name, func(ctx context.Context, token sdk.Token) error {
		progressAt.Store(new(time.Now()))
		defer progressAt.Store(nil)
		if err := begin(ctx, token); err != nil {
			return err
		}
		leadership, _ := sdk.LeadershipOf(ctx)
		for ctx.Err() == nil {
			// Only a loss cancels this context, so a batch can finish after SIGTERM.
			if err := send(leadership.Context(), token); err != nil {
				return err
			}
			progressAt.Store(new(time.Now()))
		}
		return ctx.Err()
	}, sdk.WithHealthCheck(sdk.HealthCheck{Check: check}))
}

type outbox struct {
	pool    *pgxpool.Pool
	publish func(ctx context.Context, message string) error
}

// advanceFence shuts out earlier leaders, and ends a transaction that a hung leader has left open.
func (o outbox) advanceFence(ctx context.Context, token sdk.Token) error {
	db := stdlib.OpenDBFromPool(o.pool)
	defer db.Close()
	return fence.Postgres{}.Advance(ctx, db, name, token)
}

// sendBatch publishes and deletes the oldest messages, unless the token is stale.
func (o outbox) sendBatch(ctx context.Context, token sdk.Token) error {
	var batch []string
	err := pgx.BeginFunc(ctx, o.pool, func(tx pgx.Tx) error {
		err := fence.Postgres{}.CheckPgx(ctx, tx, name, token)
		if err != nil {
			return err
		}
		rows, _ := tx.Query(ctx, `WITH batch AS (
			DELETE FROM outbox WHERE id IN (SELECT id FROM outbox ORDER BY id LIMIT 100) RETURNING *
		) SELECT message FROM batch ORDER BY id`)
		batch, err = pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return err
		}
		for _, message := range batch {
			if err := o.publish(ctx, message); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && len(batch) == 0 {
		time.Sleep(200 * time.Millisecond)
	}
	return err
}

//go:build unix

package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/postgres"
	"github.com/conch-lock/conch/testkit/tier"
)

// A database has the tables of schema.sql.
type database struct {
	t    *testing.T
	pool *pgxpool.Pool
}

func startDatabase(t *testing.T) database {
	tier.Require(t, tier.SQL, "needs PostgreSQL")
	pool, err := pgxpool.New(t.Context(), postgres.StartForTest(t).DSN("conch", "postgres"))
	must(t, err)
	t.Cleanup(pool.Close)
	schema, err := os.ReadFile("schema.sql")
	must(t, err)
	_, err = pool.Exec(t.Context(), string(schema))
	must(t, err)
	return database{t, pool}
}

// insert writes as the application does, without a token.
func (d database) insert(messages ...string) {
	d.t.Helper()
	for _, message := range messages {
		_, err := d.pool.Exec(d.t.Context(), "INSERT INTO outbox (message) VALUES ($1)", message)
		must(d.t, err)
	}
}

func (d database) expectUnsent(want ...string) {
	d.t.Helper()
	rows, _ := d.pool.Query(d.t.Context(), "SELECT message FROM outbox ORDER BY id")
	got, err := pgx.CollectRows(rows, pgx.RowTo[string])
	must(d.t, err)
	if !slices.Equal(got, want) {
		d.t.Errorf("the outbox has %q, want %q", got, want)
	}
}

// outbox returns an outbox that publishes to a channel.
func (d database) outbox() (outbox, <-chan string) {
	published := make(chan string, 100)
	return outbox{d.pool, func(_ context.Context, message string) error {
		published <- message
		return nil
	}}, published
}

func expectPublished(t *testing.T, published <-chan string, messages ...string) {
	t.Helper()
	for _, want := range messages {
		select {
		case got := <-published:
			if got != want {
				t.Fatalf("the leader published %q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("the leader published nothing, want %q", want)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startRelay runs a replica until stop is called.
func startRelay(t *testing.T, client *sdk.Client, box outbox) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = relay(ctx, client, box.advanceFence, box.sendBatch) }) // The error is the cancellation.
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func TestLeadersOfSuccessiveClustersDrainOneDatabaseWhileApplicationInserts(t *testing.T) {
	db := startDatabase(t)
	box, published := db.outbox()
	for range 2 {
		c := conchtest.New(t)
		db.insert("a", "b")
		stop := startRelay(t, c.Client(), box)
		expectPublished(t, published, "a", "b")
		c.Break(name) // The fence then has a higher token than the cluster's first.
		db.insert("c")
		expectPublished(t, published, "c")
		stop()
		db.expectUnsent()
	}
}

func TestStaleLeaderNeitherPublishesNorDeletes(t *testing.T) {
	db := startDatabase(t)
	box, published := db.outbox()
	db.insert("a")
	must(t, box.sendBatch(t.Context(), 41))
	expectPublished(t, published, "a")

	must(t, box.advanceFence(t.Context(), 42))
	db.insert("b")
	err := box.sendBatch(t.Context(), 41)
	if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Seen != 42 {
		t.Errorf("the stale leader's batch ended with %v, want a StaleError that names the token 42", err)
	}
	if len(published) > 0 {
		t.Errorf("the stale leader published %q, want nothing", <-published)
	}
	db.expectUnsent("b")
}

func TestSuccessorSendsBatchInWhichLeaderHangs(t *testing.T) {
	db, c := startDatabase(t), conchtest.New(t)
	db.insert("a")
	hanging := make(chan string, 1)
	hung := outbox{db.pool, func(_ context.Context, message string) error {
		hanging <- message
		<-t.Context().Done()
		return nil
	}}
	startRelay(t, c.Dial(sdk.Config{SessionTTL: 2 * time.Second, SessionLockDelay: new(time.Duration(0))}), hung)
	expectPublished(t, hanging, "a")

	box, published := db.outbox()
	stop := startRelay(t, c.Client(), box)
	c.Break(name)
	expectPublished(t, published, "a")
	stop()
	db.expectUnsent()
}

func TestCheckPgxSetsTokenForProtectedTables(t *testing.T) {
	db := startDatabase(t)
	var setting string
	must(t, pgx.BeginFunc(t.Context(), db.pool, func(tx pgx.Tx) error {
		must(t, fence.Postgres{}.CheckPgx(t.Context(), tx, name, 42))
		return tx.QueryRow(t.Context(), "SELECT current_setting('conch.token')").Scan(&setting)
	}))
	if setting != "42" {
		t.Errorf("conch.token is %q, want 42", setting)
	}
}

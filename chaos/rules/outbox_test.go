//go:build unix

package rules

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/conch-lock/conch/testkit/postgres"
)

// startOutbox starts the database of the Go guide's leader, and returns its URL. The outbox gets the message "working" every 0.1 s.
func (c *cell) startOutbox() string {
	url := postgres.StartForTest(c.T).DSN("conch", "postgres")
	ctx := context.WithoutCancel(c.Context())
	db, err := pgx.Connect(ctx, url)
	must(c.T, err)
	schema, err := os.ReadFile(c.tools.path("examples/outbox/schema.sql"))
	must(c.T, err)
	_, err = db.Exec(ctx, string(schema))
	must(c.T, err)
	var inserting sync.WaitGroup
	inserting.Go(func() {
		defer db.Close(ctx)
		for ; c.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			if _, err := db.Exec(ctx, "INSERT INTO outbox (message) VALUES ('working')"); err != nil {
				c.Errorf("the application's insert returned %v, want no error", err)
				return
			}
		}
	})
	c.Cleanup(inserting.Wait)
	return url
}

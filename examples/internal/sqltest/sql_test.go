// Package sqltest tests sdk/fence, conch fence sql and the recipes of docs/fencing.md against real databases. It is in this module
// so that Conch's own module does not depend on their drivers.
package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// openSQLite returns a new database with the table "written".
func openSQLite(t *testing.T) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "data.db")+"?_pragma=busy_timeout(20000)&_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	if _, err := db.Exec(`CREATE TABLE written (token BIGINT)`); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second call finds the table already created
		if err := (fence.SQL{}).Create(t.Context(), db); err != nil {
			t.Fatal(err)
		}
	}
	return db
}

// fencedWrite checks the token and writes the token in one transaction.
func fencedWrite(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := (fence.SQL{}).Check(ctx, tx, resource, token); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, `INSERT INTO written (token) VALUES ($1)`, int64(token)); err != nil {
		return err
	}
	return tx.Commit()
}

func TestSQLFenceRejectsStaleAndInvalidTokens(t *testing.T) {
	db := openSQLite(t)
	for _, step := range []struct {
		resource string
		token    sdk.Token
		want     error
	}{
		{"accounts", 5, nil},
		{"accounts", 5, nil},
		{"accounts", 4, fence.ErrStale},
		{"accounts", 9, nil},
		{"accounts", 5, fence.ErrStale},
		{"other", 1, nil},
		{"accounts", 0, fence.ErrInvalid},
		{"accounts", 1<<63 - 1, nil},
	} {
		if err := fencedWrite(t.Context(), db, step.resource, step.token); !errors.Is(err, step.want) {
			t.Errorf("a write to %q with token %d returned the error %v, want %v", step.resource, step.token, err, step.want)
		}
	}
	var stale *fence.StaleError
	if err := fencedWrite(t.Context(), db, "accounts", 7); !errors.As(err, &stale) || stale.Seen != 1<<63-1 {
		t.Errorf("a write with token 7 returned the error %v, want a StaleError with Seen = %d", err, int64(1<<63-1))
	}
	var n int
	if err := db.QueryRow(`SELECT count(*) FROM written`).Scan(&n); err != nil || n != 5 {
		t.Errorf("the table has %d rows (query error %v), want the 5 accepted writes and no error", n, err)
	}
}

func TestRolledBackTransactionDoesNotAdvanceSQLFence(t *testing.T) {
	db := openSQLite(t)
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if err := (fence.SQL{}).Check(t.Context(), tx, "accounts", 9); err != nil {
		t.Fatal(err)
	}
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	if err := fencedWrite(t.Context(), db, "accounts", 3); err != nil {
		t.Errorf("a write with token 3 after token 9 was rolled back returned %v, want no error", err)
	}
}

func TestSQLFenceKeepsLargestTokenOfConcurrentWriters(t *testing.T) {
	db := openSQLite(t)
	var wg sync.WaitGroup
	for token := sdk.Token(1); token <= 30; token++ {
		wg.Go(func() {
			if err := fencedWrite(t.Context(), db, "accounts", token); err != nil && !errors.Is(err, fence.ErrStale) {
				t.Errorf("the write with token %d returned %v, want no error or ErrStale", token, err)
			}
		})
	}
	wg.Wait()
	var last int64
	if err := db.QueryRow(`SELECT token FROM conch_fence WHERE resource = $1`, "accounts").Scan(&last); err != nil || last != 30 {
		t.Errorf("conch_fence has token %d (error %v), want 30 and no error", last, err)
	}
	if err := db.QueryRow(`SELECT max(token) FROM written`).Scan(&last); err != nil || last != 30 {
		t.Errorf("the largest token written is %d (error %v), want 30 and no error", last, err)
	}
}

// wantBlocked checks that advance times out with an error that names the cause. On a busy machine, a short timeout can
// expire before advance reaches the other transaction.
func wantBlocked(t *testing.T, advance func(context.Context) error) {
	t.Helper()
	for timeout := 1500 * time.Millisecond; ; timeout *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		err := advance(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || timeout > time.Minute {
			t.Fatalf("Advance with a timeout of %v returned %v, want a timeout error that names the other transaction", timeout, err)
		}
		if strings.Contains(err.Error(), "another transaction has locked the fence") {
			return
		}
	}
}

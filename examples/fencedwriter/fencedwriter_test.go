package main

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/postgres"
	"github.com/conch-lock/conch/testkit/testenv"
)

func TestMain(m *testing.M) {
	// runRace starts the test binary as its writers.
	if len(os.Args) > 1 && os.Args[1] == "write" {
		main()
		os.Exit(0)
	}
	testenv.Reset()
	os.Exit(m.Run())
}

// forEachDatabase runs a test with each kind of database.
func forEachDatabase(t *testing.T, test func(t *testing.T, dsn string)) {
	t.Run("sqlite", func(t *testing.T) { test(t, filepath.Join(t.TempDir(), "accounts.db")) })
	t.Run("postgres", func(t *testing.T) { test(t, postgres.StartForTest(t).DSN("conch", "postgres")) })
}

// TestFencingPreventsLostUpdate runs the whole demonstration with real processes, on a real cluster, for both databases. With fencing no
// update may be lost, and without fencing an update must be lost.
func TestFencingPreventsLostUpdate(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	binary, err := cluster.Build(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c, err := startCluster(ctx, binary, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	forEachDatabase(t, func(t *testing.T, dsn string) {
		t.Parallel()
		for mode, wantRejected := range map[string]int{fenceOn: 2, fenceWrites: 1, fenceOff: 0} {
			var output syncBuffer
			s := settings{dsn: dsn, endpoints: c.Endpoints(), account: filepath.Base(t.Name()), ttl: 2 * time.Second, fence: mode}
			err := runRace(t.Context(), s, "", &output)
			t.Log(output.text.String())
			if err != nil {
				t.Errorf("with --fence %s, runRace returned %v, want no error", mode, err)
			}
			if rejected := strings.Count(output.text.String(), "is stale"); rejected != wantRejected {
				t.Errorf("--fence %s: %d writes were rejected, want %d", mode, rejected, wantRejected)
			}
		}
	})
}

// syncBuffer collects the output of concurrent writers.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// checkBalance must reject every balance but the expected one.
func TestCheckBalanceAcceptsOnlyExpectedBalance(t *testing.T) {
	dsn := filepath.Join(t.TempDir(), "accounts.db")
	for _, c := range []struct {
		fence string
		order interleaving
		want  int64
	}{
		{fenceOn, afterWrite, 115_00}, {fenceOn, afterRead, 115_00},
		{fenceWrites, afterWrite, 115_00}, {fenceWrites, afterRead, 110_00},
		{fenceOff, afterWrite, 105_00}, {fenceOff, afterRead, 110_00},
	} {
		for _, cents := range []int64{105_00, 110_00, 115_00} {
			s := settings{dsn: dsn, account: "a", fence: c.fence}
			if err := prepareAccount(t.Context(), s, cents); err != nil {
				t.Fatal(err)
			}
			if err := checkBalance(t.Context(), s, c.order, func(string, ...any) {}); (err == nil) != (cents == c.want) {
				t.Errorf("checkBalance of %s with --fence %s, resuming %s, returned the error %v, want an error unless the balance is %s",
					formatCents(cents), c.fence, c.order, err, formatCents(c.want))
			}
		}
	}
}

func TestFencedWriteRejectsStaleAndInvalidTokens(t *testing.T) {
	forEachDatabase(t, func(t *testing.T, dsn string) {
		db := openPreparedDatabase(t, dsn)
		for _, step := range []struct {
			token sdk.Token
			fence bool
			want  error
			left  int64
		}{
			{5, true, nil, 1},
			{4, true, fence.ErrStale, 1},
			{5, true, nil, 3}, // The same holder writes again.
			{9, true, nil, 4},
			{6, true, fence.ErrStale, 4},
			{6, false, nil, 6}, // Without fencing, the stale write succeeds.
			{0, true, fence.ErrInvalid, 6},
		} {
			amount := step.left
			if step.want != nil {
				amount = 77 // This amount must not be stored.
			}
			if err := writeBalance(t.Context(), db, "a", amount, step.token, step.fence); !errors.Is(err, step.want) {
				t.Errorf("writeBalance with token %d and fence = %t returned the error %v, want %v", step.token, step.fence, err, step.want)
			}
			if got, err := readBalance(t.Context(), db, "a"); err != nil || got != step.left {
				t.Errorf("after token %d, the balance is %d (error %v), want %d and no error", step.token, got, err, step.left)
			}
		}
	})
}

// TestWriteWithLargestFencingTokenWinsAmongConcurrentWrites checks that the transaction with the largest token writes last, in whatever
// order the transactions arrive.
func TestWriteWithLargestFencingTokenWinsAmongConcurrentWrites(t *testing.T) {
	forEachDatabase(t, func(t *testing.T, dsn string) {
		db := openPreparedDatabase(t, dsn)
		var wg sync.WaitGroup
		for token := sdk.Token(1); token <= 40; token++ {
			wg.Go(func() {
				err := writeBalance(t.Context(), db, "a", int64(token), token, true)
				if err != nil && !errors.Is(err, fence.ErrStale) {
					t.Errorf("the write with token %d returned %v, want no error or ErrStale", token, err)
				}
			})
		}
		wg.Wait()
		if got, err := readBalance(t.Context(), db, "a"); err != nil || got != 40 {
			t.Errorf("the last write had token %d (error %v), want 40 and no error", got, err)
		}
	})
}

func TestRolledBackTransactionDoesNotAdvanceFence(t *testing.T) {
	forEachDatabase(t, func(t *testing.T, dsn string) {
		db := openPreparedDatabase(t, dsn)
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := (fence.SQL{}).Check(t.Context(), tx, accountLockName("a"), 9); err != nil {
			t.Fatal(err)
		}
		if err := tx.Rollback(); err != nil {
			t.Fatal(err)
		}
		if err := writeBalance(t.Context(), db, "a", 3, 3, true); err != nil {
			t.Errorf("a write with token 3 after token 9 was rolled back returned %v, want no error", err)
		}
	})
}

func TestReadBalanceErrorNamesMissingAccount(t *testing.T) {
	db := openPreparedDatabase(t, filepath.Join(t.TempDir(), "accounts.db"))
	if _, err := readBalance(t.Context(), db, "nobody"); err == nil || !strings.Contains(err.Error(), `"nobody"`) {
		t.Errorf("readBalance of a missing account returned %v, want an error that names the account", err)
	}
}

func TestInvalidUsageIsRejected(t *testing.T) {
	for _, args := range [][]string{
		{}, {"dance"}, {"write"}, {"prepare"}, {"race", "--fence", "maybe"}, {"race", "x"}, {"write", "--dsn", "x", "--account", ""},
	} {
		if err := runCommand(t.Context(), args, strings.NewReader(""), io.Discard); !errors.Is(err, errUsage) {
			t.Errorf("runCommand(%q) returned %v, want errUsage", args, err)
		}
	}
}

func openPreparedDatabase(t *testing.T, dsn string) *sql.DB {
	t.Helper()
	if err := prepareAccount(t.Context(), settings{dsn: dsn, account: "a"}, 0); err != nil {
		t.Fatal(err)
	}
	db, err := openDatabase(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

var isolationLevels = []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"}

const (
	shortHold = 50 * time.Millisecond  // The advance outwaits these transactions.
	longHold  = 400 * time.Millisecond // The advance has to end some of these transactions.
)

// advanceMethod is the way in which a successor raises the fence.
type advanceMethod string

const (
	advanceBySQL advanceMethod = "sql" // conch_fence_advance
	advanceByGo  advanceMethod = "go"  // fence.SQL.Advance
	// advanceByStatements is fence.SQL.Advance without the procedure, which sends the statements of version 1.2.0.
	advanceByStatements advanceMethod = "statements"
	advanceByCheck      advanceMethod = "check" // fence.SQL.Check without Advance
)

type raceConfig struct {
	advance   advanceMethod
	isolation string
	writers   int
	hold      time.Duration // the longest pause between the two writes of a transaction
}

// race has writers that keep their token until it is rejected, while successors take over. Each successor counts the rows of
// earlier tokens right after its advance. Such a row that appears later is a lost update.
type race struct {
	raceConfig
	database, dsn string
	db            *sql.DB
	counted       map[int64]int // by token, the rows of earlier tokens that its holder saw
	durations     []time.Duration
	ctx           context.Context // ends the writers
	cancel        context.CancelFunc
	writing       sync.WaitGroup

	current    atomic.Int64 // the newest token whose holder has counted
	writes     atomic.Int64 // the transactions that have passed their check with the current token
	admitted   atomic.Int64 // the transactions that have passed their check although a higher token was announced
	unexpected atomic.Pointer[error]
}

func newRace(t testing.TB, server *pgServer, script string, config raceConfig) *race {
	t.Helper()
	r := &race{raceConfig: config, database: server.newDatabase(t), counted: map[int64]int{}}
	r.dsn = server.DSN("app", r.database)
	r.db = openDB(t, "pgx", r.dsn)
	execAll(t, r.db, script, "CREATE TABLE ledger (token bigint)", "CALL conch_fence_protect('ledger', 'r')",
		"CALL conch_fence_advance('r', 1)")
	if config.advance == advanceByStatements {
		execAll(t, r.db, "DROP PROCEDURE conch_fence_advance(text, bigint, text)")
	}
	r.current.Store(1)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	t.Cleanup(r.stopWriters)
	return r
}

func (r *race) startWriters() {
	for range r.writers {
		r.writing.Go(r.runWriter)
	}
}

// stopWriters lets the open transactions finish.
func (r *race) stopWriters() {
	r.cancel()
	r.writing.Wait()
}

// runWriter reconnects after a lost connection, as a connection pool does.
func (r *race) runWriter() {
	ctx := context.Background()
	token := r.current.Load()
	for r.ctx.Err() == nil {
		conn, err := pgx.Connect(ctx, r.dsn+"&default_query_exec_mode=simple_protocol")
		if err != nil {
			r.unexpected.Store(&err)
			return
		}
		for r.ctx.Err() == nil && !conn.IsClosed() {
			err := r.writeTransaction(ctx, conn, token)
			var failure *pgconn.PgError
			var broken *net.OpError
			switch {
			case err == nil:
				continue
			case errors.As(err, &failure) && failure.Code == "ZC001":
				r.pause(10 * time.Millisecond) // The successor may still be advancing.
				token = r.current.Load()
			case failure != nil && (failure.Code == "40001" || failure.Code == "57P01"):
			case errors.As(err, &broken) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, pgconn.ErrConnClosed):
			default:
				r.unexpected.Store(&err)
			}
			_, _ = conn.Exec(ctx, "ROLLBACK") // fails on a closed connection
		}
		_ = conn.Close(ctx)
	}
}

func (r *race) writeTransaction(ctx context.Context, conn *pgx.Conn, token int64) error {
	if _, err := conn.Exec(ctx, fmt.Sprintf("BEGIN ISOLATION LEVEL %s; SET LOCAL conch.token = %d", r.isolation, token)); err != nil {
		return err
	}
	// This query takes the snapshot. It reads the column next through JSON, because the table of version 1.2.0 lacks the column.
	var announced bool
	if err := conn.QueryRow(ctx, "SELECT to_jsonb(f) ->> 'next' IS NOT NULL FROM conch_fence f").Scan(&announced); err != nil {
		return err
	}
	r.pause(30 * time.Millisecond)
	insert := fmt.Sprintf("INSERT INTO ledger VALUES (%d)", token)
	if rand.IntN(3) == 0 {
		if _, err := conn.Exec(ctx, "SAVEPOINT s; "+insert+"; ROLLBACK TO s"); err != nil {
			return err
		}
	}
	if _, err := conn.Exec(ctx, insert); err != nil {
		return err
	}
	if announced {
		r.admitted.Add(1)
	}
	if token == r.current.Load() {
		r.writes.Add(1)
	}
	r.pause(r.hold)
	_, err := conn.Exec(ctx, insert+"; COMMIT")
	return err
}

// pause waits for a random time up to a limit, to vary the interleaving.
func (r *race) pause(limit time.Duration) {
	select {
	case <-time.After(rand.N(limit)):
	case <-r.ctx.Done():
	}
}

func (r *race) raise(ctx context.Context, token int64) error {
	switch r.advance {
	case advanceBySQL:
		_, err := r.db.ExecContext(ctx, "CALL conch_fence_advance('r', $1)", token)
		return err
	case advanceByCheck:
		tx, err := r.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := (fence.SQL{}).Check(ctx, tx, "r", sdk.Token(token)); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
	return fence.SQL{}.Advance(ctx, r.db, "r", sdk.Token(token))
}

// tryTakeOver waits until the writers are busy, and advances the fence.
func (r *race) tryTakeOver(t testing.TB, timeout time.Duration) error {
	t.Helper()
	poll.Eventually(t, "writes with the current token", func() bool { return r.writes.Load() >= int64(r.writers) })
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	token, start := r.current.Load()+1, time.Now()
	err := r.raise(ctx, token)
	r.durations = append(r.durations, time.Since(start))
	if err != nil {
		return err
	}
	r.counted[token] = r.countRowsBelow(t, token)
	r.current.Store(token)
	r.writes.Store(0)
	return nil
}

func (r *race) takeOver(t testing.TB, times int) {
	t.Helper()
	for range times {
		requireNoError(t, r.tryTakeOver(t, poll.Timeout))
	}
}

func (r *race) countRowsBelow(t testing.TB, token int64) int {
	t.Helper()
	return queryInt(t, r.db, fmt.Sprint("SELECT count(*) FROM ledger WHERE token < ", token))
}

// lostUpdates returns the number of takeovers after which an earlier holder has committed.
func (r *race) lostUpdates(t testing.TB) (lost int) {
	t.Helper()
	for token, counted := range r.counted {
		if r.countRowsBelow(t, token) != counted {
			lost++
		}
	}
	return lost
}

// requireSafe ends the race, and checks its outcome.
func (r *race) requireSafe(t testing.TB) {
	t.Helper()
	poll.Eventually(t, "writes with the last token", func() bool { return r.writes.Load() >= int64(r.writers) })
	r.stopWriters()
	t.Logf("%d takeovers, the slowest in %v", len(r.counted), slices.Max(r.durations).Round(time.Millisecond))
	if lost := r.lostUpdates(t); lost != 0 {
		t.Errorf("%d of %d takeovers lost an update, want 0", lost, len(r.counted))
	}
	if admitted := r.admitted.Load(); admitted != 0 {
		t.Errorf("%d transactions passed the fence check after a new holder had begun to advance the fence, want 0", admitted)
	}
	if err := r.unexpected.Load(); err != nil {
		t.Errorf("a writer got %v, want only stale tokens, serialization failures and disconnections", *err)
	}
}

// TestFenceAdmitsNoStaleWriteDuringConcurrentTakeovers uses the PostgreSQL whose initdb comes first in PATH.
func TestFenceAdmitsNoStaleWriteDuringConcurrentTakeovers(t *testing.T) {
	tier.Require(t, tier.CI, "it keeps a server busy for several seconds")
	t.Parallel()
	server := startPostgres(t)
	script := server.fenceScript(t)
	takeovers, methods := 3, []advanceMethod{advanceBySQL}
	if tier.Includes(tier.SQL) {
		takeovers, methods = 20, []advanceMethod{advanceBySQL, advanceByGo, advanceByStatements, advanceByCheck}
	}
	for _, isolation := range isolationLevels {
		for _, method := range methods {
			t.Run(isolation+"/"+string(method), func(t *testing.T) {
				config := raceConfig{advance: method, isolation: isolation, writers: 8, hold: shortHold}
				if method == advanceBySQL {
					config.hold = longHold
				}
				r := newRace(t, server, script, config)
				const multixactsSQL = "SELECT mxid_age('1')"
				before := queryInt(t, r.db, multixactsSQL)
				r.startWriters()
				r.takeOver(t, takeovers)
				r.requireSafe(t)
				if created := queryInt(t, r.db, multixactsSQL) - before; created != 0 {
					t.Errorf("the concurrent writes and takeovers created %d PostgreSQL multixacts, want 0", created)
				}
			})
		}
	}
}

// Each case removes one safeguard from the script, and the race must notice.
func TestTakeoverStressTestDetectsRemovedSafeguards(t *testing.T) {
	tier.Require(t, tier.SQL, "it keeps a server busy for several seconds")
	t.Parallel()
	server := startPostgres(t)
	script := server.fenceScript(t)
	const maxTakeovers = 100
	const isReadCommitted = "current_setting('transaction_isolation') = 'read committed'"
	for _, bug := range []struct {
		name, original, planted, isolation string
		admitsLate                         bool // whether the symptom is a late check instead of a lost update
	}{
		{"no shared lock", "pg_advisory_xact_lock_shared(", "abs(", "READ COMMITTED", false},
		{"no wait for checked transactions", "pg_advisory_xact_lock(", "abs(", "READ COMMITTED", false},
		{"no test of a repeatable snapshot", isReadCommitted, "true", "REPEATABLE READ", false},
		{"no test of a serializable snapshot", isReadCommitted, "true", "SERIALIZABLE", false},
		{"a check outlives its transaction", "entry)::text, true)", "entry)::text, false)", "READ COMMITTED", false},
		{"no announcement", "greatest(token, next) INTO stored", "token INTO stored", "READ COMMITTED", true},
	} {
		t.Run(bug.name, func(t *testing.T) {
			if n := strings.Count(script, bug.original); n != 1 {
				t.Fatalf("the fence script contains %q %d times, want once", bug.original, n)
			}
			config := raceConfig{advance: advanceBySQL, isolation: bug.isolation, writers: 8, hold: shortHold}
			if bug.admitsLate {
				config.hold = longHold
			}
			r := newRace(t, server, strings.Replace(script, bug.original, bug.planted, 1), config)
			r.startWriters()
			for takeover := 1; takeover <= maxTakeovers; takeover++ {
				err := r.tryTakeOver(t, poll.Timeout)
				if bug.admitsLate && r.admitted.Load() > 0 {
					t.Logf("a late check in takeover %d", takeover)
					return
				}
				requireNoError(t, err)
				latest := r.current.Load()
				poll.Eventually(t, "a lost update, or writes with the current token", func() bool {
					return r.writes.Load() >= int64(r.writers) || r.countRowsBelow(t, latest) != r.counted[latest]
				})
				if !bug.admitsLate && r.lostUpdates(t) > 0 {
					t.Logf("a lost update in takeover %d", takeover)
					return
				}
			}
			t.Errorf("%d takeovers showed no lost update or wrongly admitted write, want the injected bug to cause one", maxTakeovers)
		})
	}
}

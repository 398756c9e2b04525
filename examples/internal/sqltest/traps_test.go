package sqltest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/poll"
)

// postgresTraps are scripts whose lines read "CONNECTION: STATEMENT", with " => TEXT" if the statement must fail with that text.
// Each starts with the table orders, protected by the resource r at token 5. The connection "other" has another role.
// "advance" stands for conch_fence_advance in one run and for fence.SQL.Advance in another. "check" is fence.SQL.Check.
// "connect NAME" opens the connection again with an application name. These scripts also hold for the released routines.
var postgresTraps = map[string]string{
	"only the newest token writes": `
		a: SET conch.token = 5; INSERT INTO orders VALUES (1)
		b: advance r 6
		a: INSERT INTO orders VALUES (1) => ZC001
		a: UPDATE orders SET id = 2 => ZC001
		a: DELETE FROM orders => ZC001
		a: TRUNCATE orders => ZC001
		b: INSERT INTO orders VALUES (1) => ZC003
		b: SET conch.token = 7; INSERT INTO orders VALUES (1) => ZC002
		b: SET conch.token = 'six'; INSERT INTO orders VALUES (1) => ZC004
		b: SET conch.token = 6; SET search_path = ''; INSERT INTO public.orders VALUES (1)
		b: DROP TABLE public.orders`,
	"a role's own schema does not replace the fence": `
		a: DO $$ BEGIN EXECUTE format('CREATE SCHEMA %I', current_user); END $$
		a: CREATE TABLE conch_fence AS SELECT 'r' AS resource, 4 AS token
		a: SET conch.token = 4; INSERT INTO orders VALUES (1) => ZC001`,
	"invalid calls": `
		a: SET conch.token = 9999999999999999999; INSERT INTO orders VALUES (1) => ZC004
		a: CALL conch_fence_advance('', 6) => ZC004
		a: CALL conch_fence_advance('r', NULL) => ZC004
		a: SELECT conch_fence_check('unknown', 5) => ZC002
		a: CREATE VIEW v AS SELECT * FROM orders; CALL conch_fence_protect('v', 'r') => ZC004
		a: BEGIN; CALL conch_fence_advance('r', 6) => 2D000`,
	"transactions of one holder do not block each other, and all are ended": `
		a: BEGIN; SELECT conch_fence_check('r', 5)
		b: BEGIN; SAVEPOINT s; SELECT conch_fence_check('r', 5); RELEASE s
		c: advance r 6
		a: COMMIT => disconnected
		b: COMMIT => disconnected`,
	"a stale or repeated advance ends nothing": `
		a: check r 5
		b: advance r 4 => is stale: 5 has been seen
		b: advance r 5
		a: COMMIT`,
	"a paused Check is ended, and other resources are not": `
		c: advance R 5
		c: BEGIN; SELECT conch_fence_check('R', 5)
		a: check r 5
		b: advance r 6
		a: COMMIT => disconnected
		c: COMMIT`,
	"a paused first Check is ended": `
		a: check new 5
		b: advance new 6
		a: COMMIT => disconnected`,
	"a Check without Advance raises the fence for the trigger": `
		a: check r 6
		a: SET LOCAL conch.token = 6; INSERT INTO orders VALUES (1); COMMIT
		b: SELECT conch_fence_check('r', 5) => ZC001`,
	"an old snapshot does not hide the advance": `
		a: BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM conch_fence
		b: advance r 6
		a: SELECT conch_fence_check('r', 5) => 40001`,
	"another role may not end the transaction": `
		a: GRANT SELECT, INSERT, UPDATE ON conch_fence TO other
		other: advance r 6
		a: BEGIN; SELECT conch_fence_check('r', 6)
		other: advance r 7 => pg_signal_backend
		a: COMMIT`,
	"a transaction without a check is not ended": `
		a: BEGIN; SELECT * FROM orders FOR UPDATE
		b: advance r 6
		a: SET LOCAL conch.token = 5; DELETE FROM orders => ZC001`,
	"a session's token lets the next user of a pooled connection write, unless it checks its own token": `
		a: CALL conch_fence_advance('r', 6)
		a: SET conch.token = 6
		a: INSERT INTO orders VALUES (5)
		a: SELECT conch_fence_check('r', 5), set_config('conch.token', '5', true); INSERT INTO orders VALUES (5) => ZC001
		b: SELECT conch_fence_check('r', 6), set_config('conch.token', '6', true); INSERT INTO orders VALUES (6)
		b: INSERT INTO orders VALUES (5) => ZC003`,
	"partitions": `
		a: CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)
		a: CALL conch_fence_protect('p1', 'r') => protect the parent
		a: CALL conch_fence_protect('p', 'r')
		b: SET conch.token = 5; INSERT INTO p1 VALUES (1)
		a: INSERT INTO p1 VALUES (1) => ZC003
		a: CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2); INSERT INTO p2 VALUES (2)
		a: CALL conch_fence_protect('p', 'r')
		a: INSERT INTO p2 VALUES (2) => ZC003`,
}

// scriptConn is one connection of a script.
type scriptConn struct {
	db *sql.DB // limited to one connection
	tx *sql.Tx // set by "check"
}

func (c *scriptConn) runStatement(ctx context.Context, statement string, advanceInGo bool) (err error) {
	words := strings.Fields(statement)
	token, _ := strconv.ParseUint(words[len(words)-1], 10, 64)
	switch {
	case words[0] == "advance" && advanceInGo:
		return fence.SQL{}.Advance(ctx, c.db, words[1], sdk.Token(token))
	case words[0] == "advance":
		_, err = c.db.ExecContext(ctx, "CALL conch_fence_advance($1, $2)", words[1], int64(token))
	case words[0] == "check":
		return fence.SQL{}.Check(ctx, c.tx, words[1], sdk.Token(token))
	case words[0] == "postgres.check":
		return fence.Postgres{}.Check(ctx, c.tx, words[1], sdk.Token(token))
	case c.tx != nil:
		_, err = c.tx.ExecContext(ctx, statement)
	default:
		_, err = c.db.ExecContext(ctx, statement)
	}
	return err
}

func TestPostgresFenceRejectsStaleWritesAndEndsStaleTransactions(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	runPostgresTraps(t, server, postgresTraps, func(t *testing.T, db *sql.DB) {
		server.installFence(t, db)
		protectOrders(t, db)
	})
}

// protectOrders creates the state with which every script of postgresTraps starts.
func protectOrders(t *testing.T, db *sql.DB) {
	t.Helper()
	execAll(t, db, "CREATE TABLE orders (id int)", "CALL conch_fence_protect('orders', 'r')", "CALL conch_fence_advance('r', 5)")
}

// runPostgresTraps runs each script in a new database, which setUp prepares.
func runPostgresTraps(t *testing.T, server *pgServer, traps map[string]string, setUp func(*testing.T, *sql.DB)) {
	for name, script := range traps {
		for _, advanceInGo := range []bool{false, true} {
			if advanceInGo && !strings.Contains(script, ": advance ") {
				continue
			}
			t.Run(fmt.Sprintf("%s/go=%t", name, advanceInGo), func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
				defer cancel()
				database := server.newDatabase(t)
				conns := map[string]*scriptConn{}
				for conn, role := range map[string]string{"a": "app", "b": "app", "c": "app", "other": "other"} {
					conns[conn] = &scriptConn{db: openDB(t, "pgx", server.DSN(role, database))}
					conns[conn].db.SetMaxOpenConns(1)
				}
				setUp(t, conns["c"].db)
				for line := range strings.Lines(strings.TrimSpace(script)) {
					conn, rest, _ := strings.Cut(strings.TrimSpace(line), ": ")
					statement, want, _ := strings.Cut(rest, " => ")
					c := conns[conn]
					if name, found := strings.CutPrefix(statement, "connect "); found {
						*c = scriptConn{db: openDB(t, "pgx", server.DSN("app", database)+"&application_name="+name)}
						c.db.SetMaxOpenConns(1)
						continue
					}
					var err error
					if strings.HasPrefix(statement, "check") || strings.HasPrefix(statement, "BEGIN") {
						c.tx, err = c.db.BeginTx(ctx, nil) // pins the connection
						requireNoError(t, err)
					}
					err = c.runStatement(ctx, statement, advanceInGo)
					if c.tx != nil && statement == "ROLLBACK" {
						requireNoError(t, c.tx.Rollback()) // unpins the connection
						c.tx = nil
					}
					if errors.Is(err, driver.ErrBadConn) || strings.Contains(fmt.Sprint(err), "57P01") {
						err = fmt.Errorf("disconnected: %w", err)
					}
					if failure := (*pgconn.PgError)(nil); errors.As(err, &failure) {
						err = fmt.Errorf("%w: %s", err, failure.Hint)
					}
					if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
						wanted := "no error"
						if want != "" {
							wanted = fmt.Sprintf("an error that contains %q", want)
						}
						t.Fatalf("the script line %q returned the error %v, want %s", strings.TrimSpace(line), err, wanted)
					}
				}
			})
		}
	}
}

// On MySQL and SQLite, Advance waits for a paused transaction, outlasts the database's own timeout, and names the cause.
func TestFenceAdvanceWaitsForOpenTransactionOnMySQLAndSQLite(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"sqlite", "mysql"} {
		t.Run(driver, func(t *testing.T) {
			dsn := "file:" + filepath.Join(t.TempDir(), "data.db")
			if driver == "mysql" {
				_, dsn = startMariaDB(t)
				dsn += "?innodb_lock_wait_timeout=1&autocommit=0"
			}
			db, f := openDB(t, driver, dsn), fencers[driver]
			requireNoError(t, f.Create(t.Context(), db))
			requireNoError(t, f.Advance(t.Context(), db, "r", 5))
			tx, err := db.Begin()
			requireNoError(t, err)
			requireNoError(t, f.Check(t.Context(), tx, "r", 5))

			wantBlocked(t, func(ctx context.Context) error { return f.Advance(ctx, db, "r", 6) })
			requireNoError(t, tx.Commit())
			requireNoError(t, f.Advance(t.Context(), db, "r", 6))
			if err := f.Advance(t.Context(), db, "r", 5); !errors.Is(err, fence.ErrStale) {
				t.Errorf("Advance to token 5 after token 6 returned %v, want ErrStale", err)
			}
			if err := f.Advance(t.Context(), db, "r", 0); !errors.Is(err, fence.ErrInvalid) {
				t.Errorf("Advance to token 0 returned %v, want ErrInvalid", err)
			}
		})
	}
}

func TestMySQLFenceIsCaseSensitiveAndRejectsStaleTokenInOldSnapshot(t *testing.T) {
	t.Parallel()
	_, dsn := startMariaDB(t)
	ctx, f := t.Context(), fence.MySQL{}
	for _, options := range []string{"", "?clientFoundRows=true"} {
		db := openDB(t, "mysql", dsn+options)
		requireNoError(t, f.Create(ctx, db))
		requireNoError(t, f.Advance(ctx, db, "Report", 9))
		requireNoError(t, f.Advance(ctx, db, "report", 5))

		tx, err := db.Begin()
		requireNoError(t, err)
		var snapshot int
		requireNoError(t, tx.QueryRow("SELECT count(*) FROM conch_fence").Scan(&snapshot))
		requireNoError(t, f.Advance(ctx, db, "report", 6))
		requireNoError(t, f.Check(ctx, tx, "Report", 9))
		if err := f.Check(ctx, tx, "report", 5); !errors.Is(err, fence.ErrStale) {
			t.Errorf("Check of token 5 in a snapshot from before token 6 returned %v, want ErrStale", err)
		}
		requireNoError(t, tx.Rollback())
		execAll(t, db, "DROP TABLE conch_fence")
	}

	db := openDB(t, "mysql", dsn)
	requireNoError(t, fence.SQL{}.Create(ctx, db))
	if err := (fence.SQL{}).Advance(ctx, db, "Report", 9); !strings.Contains(fmt.Sprint(err), "use fence.MySQL") {
		t.Errorf("fence.SQL.Advance on MariaDB returned %v, want an error that says \"use fence.MySQL\"", err)
	}
	requireNoError(t, f.Advance(ctx, db, "Report", 9))
	if err := f.Advance(ctx, db, "report", 5); !strings.Contains(fmt.Sprint(err), "ALTER TABLE") {
		t.Errorf("Advance with a column that ignores case returned %v, want an error that suggests ALTER TABLE", err)
	}
}

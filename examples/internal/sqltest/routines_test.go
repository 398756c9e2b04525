package sqltest

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

// routineTraps are scripts like postgresTraps, for the behavior that the routines of version 1.2.0 lack.
var routineTraps = map[string]string{
	"an announced token rejects later checks and lower advances": `
		a: GRANT SELECT, INSERT, UPDATE ON conch_fence TO other
		a: BEGIN; SET LOCAL conch.token = 5; INSERT INTO orders VALUES (1)
		other: advance r 7 => pg_signal_backend
		b: SET conch.token = 5; INSERT INTO orders VALUES (1) => is stale: 7 has been seen
		b: SET conch.token = 7; INSERT INTO orders VALUES (1) => ZC002
		b: advance r 6 => is stale: 7 has been seen
		a: INSERT INTO orders VALUES (1); COMMIT
		other: advance r 7
		b: SET conch.token = 7; INSERT INTO orders VALUES (1)`,
	"a check is remembered only for its transaction, token and resource": `
		a: CREATE TABLE audit (id int); CALL conch_fence_protect('audit', 'unheld')
		a: SET conch.token = 5; INSERT INTO orders VALUES (1); INSERT INTO audit VALUES (1) => ZC002
		a: SET conch.token = 5; INSERT INTO orders VALUES (1); SET conch.token = 4; INSERT INTO orders VALUES (1) => ZC001
		b: SET conch.token = 5; INSERT INTO orders VALUES (1)
		a: BEGIN; SET LOCAL conch.token = 5; SAVEPOINT s; INSERT INTO orders VALUES (1); ROLLBACK TO s
		c: CALL conch_fence_advance('r', 6)
		a: INSERT INTO orders VALUES (1) => ZC001
		b: INSERT INTO orders VALUES (1) => ZC001`,
	"every change of a token waits for the checked transactions": `
		a: BEGIN; SELECT conch_fence_check('r', 5)
		b: SET lock_timeout = '10ms'
		b: UPDATE conch_fence SET token = 6 => 55P03
		b: DELETE FROM conch_fence => 55P03
		a: ROLLBACK
		a: BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM conch_fence
		b: DELETE FROM conch_fence
		a: SELECT conch_fence_check('r', 5) => ZC002`,
	"an application name carries the token": `
		a: connect conch:5
		a: INSERT INTO orders VALUES (1)
		a: SET conch.token = 4; INSERT INTO orders VALUES (1) => ZC001
		b: SET application_name = 'conch:5'; INSERT INTO orders VALUES (1) => ZC003
		b: SET application_name = 'conch:5 - 127.0.0.1:4000'; INSERT INTO orders VALUES (1)
		c: CALL conch_fence_advance('r', 6)
		a: INSERT INTO orders VALUES (1) => ZC001
		a: SET application_name = 'conch:6'; INSERT INTO orders VALUES (1) => ZC003`,
	"a transaction that names the previous token is ended before its first write": `
		a: connect conch:3,5
		b: connect conch:55
		a: BEGIN; SELECT * FROM orders FOR UPDATE
		b: BEGIN; SELECT * FROM orders FOR UPDATE
		c: advance r 6
		a: COMMIT => disconnected
		b: COMMIT`,
	"the same token of another cell is not ended": `
		c: CALL conch_fence_advance('s', 5, 'lock of cell b')
		a: connect conch:5
		a: BEGIN; SELECT 1
		c: CALL conch_fence_advance('r', 6, 'lock of cell a')
		a: COMMIT`,
	"a list of tokens writes to the tables of each lock": `
		a: CREATE TABLE audit (id int); CALL conch_fence_protect('audit', 's')
		a: CALL conch_fence_advance('s', 8)
		a: SET conch.token = '5,8'; INSERT INTO orders VALUES (1); INSERT INTO audit VALUES (1)
		b: CALL conch_fence_advance('s', 9)
		a: INSERT INTO orders VALUES (1)
		a: INSERT INTO audit VALUES (1) => ZC001
		a: SET conch.token = '5,'; INSERT INTO orders VALUES (1) => ZC004
		a: SET conch.token = '5,9223372036854775808'; INSERT INTO orders VALUES (1) => ZC004`,
	"fence.Postgres passes the token of each lock to the tables, until the transaction ends": `
		a: CREATE TABLE audit (id int); CALL conch_fence_protect('audit', 's')
		a: CALL conch_fence_advance('s', 8)
		a: BEGIN
		a: postgres.check r 5
		a: postgres.check s 8
		a: postgres.check s 8
		a: DO $$ BEGIN ASSERT current_setting('conch.token') = '5,8'; END $$
		a: INSERT INTO orders VALUES (1); INSERT INTO audit VALUES (1)
		a: COMMIT
		a: INSERT INTO orders VALUES (1) => ZC003
		a: START TRANSACTION
		a: postgres.check r 5
		a: INSERT INTO orders VALUES (1)
		a: COMMIT
		b: CALL conch_fence_advance('r', 6)
		a: START TRANSACTION
		a: postgres.check r 5 => is stale`,
	"a table has one lock": `
		a: CALL conch_fence_protect('orders', 'second') => already protected by "r"
		a: CALL conch_fence_protect('orders', 'r')
		b: SET conch.token = 5; INSERT INTO orders VALUES (1)
		a: DROP TRIGGER conch_fence ON orders; CALL conch_fence_protect('orders', 'second')
		b: INSERT INTO orders VALUES (1) => ZC002`,
	"shards": `
		a: DROP TRIGGER conch_fence ON orders; CALL conch_fence_protect('orders', 'orders/*')
		a: CALL conch_fence_advance('orders/0', 10)
		a: CALL conch_fence_advance('orders/1', 11)
		a: CALL conch_fence_advance('orders/1/deeper', 12)
		a: SET conch.token = 10; INSERT INTO orders VALUES (1)
		b: SET conch.token = 11; INSERT INTO orders VALUES (1)
		c: SET conch.token = 12; INSERT INTO orders VALUES (1) => ZC001
		c: SET conch.token = 5; INSERT INTO orders VALUES (1) => ZC001
		c: CALL conch_fence_advance('orders/0', 13)
		a: INSERT INTO orders VALUES (1) => ZC001
		b: INSERT INTO orders VALUES (1)`,
	"a holder has one shard of a table": `
		a: DROP TRIGGER conch_fence ON orders; CALL conch_fence_protect('orders', 'orders/*')
		a: advance orders/0 10
		a: advance orders/0 10
		a: advance orders/1 10 => ZC004
		a: advance unprotected/0 10
		a: advance unprotected/1 10
		b: SET conch.token = '10,11'
		b: advance orders/1 11 => ZC004
		b: advance orders/1 12`,
	"the shards of a table are in one cell": `
		a: DROP TRIGGER conch_fence ON orders; CALL conch_fence_protect('orders', 'orders/*')
		a: CALL conch_fence_advance('orders/0', 10, 'lock of cell a')
		a: CALL conch_fence_advance('orders/0', 11, 'lock of cell a')
		a: CALL conch_fence_advance('orders/1', 10, 'lock of cell b') => ZC007
		b: SET conch.token = 10; INSERT INTO orders VALUES (1) => ZC001
		a: CALL conch_fence_advance('orders/1', 12, 'election of cell a')`,
	"a fence has one kind of holder": `
		a: CALL conch_fence_advance('r', 6, 'lock of cell default')
		a: CALL conch_fence_advance('r', 7, 'election of cell default') => ZC007
		a: CALL conch_fence_advance('r', 7, 'lock of cell other') => ZC007
		a: advance r 7
		a: CALL conch_fence_advance('r', 8, 'election of cell default') => ZC007
		a: CALL conch_fence_advance('r', 8, 'lock of cell default')`,
	"a replaced table is protected again, and a released table is not": `
		a: DROP TABLE orders
		a: advance r 6
		a: CREATE TABLE orders (id int); INSERT INTO orders VALUES (1)
		a: advance r 7
		a: INSERT INTO orders VALUES (1) => ZC003
		a: DROP TRIGGER conch_fence ON orders
		a: advance r 8
		a: DROP TABLE orders; CREATE TABLE orders (id int)
		a: advance r 9
		a: INSERT INTO orders VALUES (1)`,
	"a fence table without its trigger rejects writes": `
		a: DROP TABLE conch_fence; CREATE TABLE conch_fence (resource VARCHAR(512) PRIMARY KEY, token BIGINT NOT NULL)
		a: INSERT INTO conch_fence VALUES ('r', 5)
		a: SET conch.token = 5; INSERT INTO orders VALUES (1) => 42703`,
	"an advance works at any default isolation level": `
		a: SET default_transaction_isolation = serializable
		b: BEGIN; SELECT conch_fence_check('r', 5)
		a: advance r 6
		b: COMMIT => disconnected`,
}

func TestPostgresFenceSupportsShardsTokenListsAndTokenInAppName(t *testing.T) {
	tier.Require(t, tier.CI, "it creates a database for each script")
	t.Parallel()
	server := startPostgres(t)
	script := server.fenceScript(t)
	runPostgresTraps(t, server, routineTraps, func(t *testing.T, db *sql.DB) {
		execAll(t, db, script)
		protectOrders(t, db)
	})
	t.Run("an advance reads few rows", func(t *testing.T) { testAdvanceReadsFewRows(t, server) })
	t.Run("protecting a table names its parents", func(t *testing.T) { testProtectNamesParents(t, server) })
}

func testAdvanceReadsFewRows(t *testing.T, server *pgServer) {
	db := openDB(t, "pgx", server.DSN("app", server.newDatabase(t)))
	db.SetMaxIdleConns(0) // A connection reports its statistics when it closes.
	execAll(t, db, server.fenceScript(t), "CREATE TABLE carts (id int)", "CALL conch_fence_protect('carts', 'customer/*')",
		"INSERT INTO conch_fence SELECT 'customer/' || i, i, NULL, 'lock of cell b' FROM generate_series(1, 5000) i", "ANALYZE conch_fence",
		"CALL conch_fence_advance('customer/1', 6000, 'lock of cell b')")
	const statistics = " FROM pg_stat_user_tables WHERE relname = 'conch_fence'"
	poll.Eventually(t, "the statistics", func() bool { return queryInt(t, db, "SELECT n_tup_upd"+statistics) > 0 })
	if rows := queryInt(t, db, "SELECT seq_tup_read + idx_tup_fetch"+statistics); rows > 50 {
		t.Errorf("an advance read %d of 5000 fences, want at most 50", rows)
	}
	for _, cell := range []string{"a", "c"} {
		execAll(t, db, "UPDATE conch_fence SET kind = 'lock of cell "+cell+"' WHERE token = 2500")
		_, err := db.Exec("CALL conch_fence_advance('customer/1', 6001, 'lock of cell b')")
		if !strings.Contains(fmt.Sprint(err), "ZC007") {
			t.Errorf("with one sibling in the cell %s, the advance returned %v, want ZC007", cell, err)
		}
	}
}

func testProtectNamesParents(t *testing.T, server *pgServer) {
	out, err := server.psqlShell(t, server.newDatabase(t)).runScript(upgradeCommand + `; psql -Xqc "
		CREATE TABLE customers (id int UNIQUE); CREATE TABLE regions (id int UNIQUE); CREATE TABLE plans (id int UNIQUE);
		CREATE TABLE scores (id int UNIQUE, a int REFERENCES customers (id) ON DELETE CASCADE, b int REFERENCES plans (id),
			c int REFERENCES regions (id) ON UPDATE SET NULL, d int REFERENCES scores (id) ON DELETE CASCADE);
		CALL conch_fence_protect('scores', 'r'); INSERT INTO plans VALUES (1); DELETE FROM plans"`)
	requireNoError(t, err)
	for text, want := range map[string]int{"WARNING": 2, "deleting any row of customers": 1, "changing any key of regions": 1} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("conch_fence_protect printed %q %d times, want %d:\n%s", text, got, want, out)
		}
	}
}

// followHint requires that a statement fails with a code, and returns the last command that the error's hint recommends.
func followHint(t *testing.T, db *sql.DB, statement, code string) string {
	t.Helper()
	_, err := db.Exec(statement)
	var failure *pgconn.PgError
	if !errors.As(err, &failure) || failure.Code != code {
		t.Fatalf("%s returned the error %v, want SQLSTATE %s", statement, err, code)
	}
	commands := strings.Split(failure.Hint, "run: ")
	if len(commands) < 2 {
		t.Fatalf("%s: the error's hint is %q, want it to contain \"run: \" and a command", statement, failure.Hint)
	}
	return commands[len(commands)-1]
}

func TestFenceErrorsSuggestWorkingRemedies(t *testing.T) {
	tier.Require(t, tier.SQL, "it starts its own server")
	t.Parallel()
	server := startPostgres(t)
	database := server.newDatabase(t)
	db, other := openDB(t, "pgx", server.DSN("app", database)), openDB(t, "pgx", server.DSN("other", database))
	server.installFence(t, db)
	protectOrders(t, db)

	// 1. The cluster was recreated.
	err := fence.SQL{}.Advance(t.Context(), db, "r", 1)
	if !strings.Contains(fmt.Sprint(err), "delete this resource's row") {
		t.Errorf("Advance to token 1 returned %v, want an error that says \"delete this resource's row\"", err)
	}
	if stale, ok := err.(*fence.StaleError); !ok || *stale != (fence.StaleError{Resource: "r", Token: 1, Seen: 5}) {
		t.Errorf("Advance to token 1: got %#v, want an unwrapped StaleError with the tokens 1 and 5", err)
	}
	const firstLock = "CALL conch_fence_advance('r', 1, 'lock of cell default')"
	execAll(t, db, followHint(t, db, firstLock, "ZC001"), firstLock)

	// 2. An election takes the place of the lock.
	const leader = "CALL conch_fence_advance('r', %d, 'election of cell default')"
	execAll(t, db, followHint(t, db, fmt.Sprintf(leader, 2), "ZC007"), fmt.Sprintf(leader, 2))

	// 3. The table was replaced, and the next holder owns it.
	const replace = "DROP TABLE orders; CREATE TABLE orders (id int)"
	execAll(t, db, replace)
	out, err := server.psqlShell(t, database).runScript(`psql -Xc "` + fmt.Sprintf(leader, 3) + `"`)
	requireNoError(t, err)
	if !strings.Contains(out, "Reload it with TRUNCATE") {
		t.Errorf("an advance after the table was replaced printed %q, want the warning \"Reload it with TRUNCATE\"", out)
	}

	// 4. The table was replaced, and the next holder does not own it. A call without a kind only warns.
	execAll(t, db, replace, "GRANT SELECT, INSERT, UPDATE ON conch_fence TO other")
	execAll(t, other, "CALL conch_fence_advance('r', 4)")
	execAll(t, db, followHint(t, other, fmt.Sprintf(leader, 5), "ZC008"))
	execAll(t, other, fmt.Sprintf(leader, 5))

	// 5. A migration tool dropped the fences, and a Go program created their table again.
	execAll(t, db, "DROP TABLE conch_fence")
	requireNoError(t, fence.SQL{}.Create(t.Context(), db))
	requireNoError(t, fence.SQL{}.Advance(t.Context(), db, "r", 6))
	server.installFence(t, db)
	execAll(t, db, "SELECT conch_fence_check('r', 6)")
}

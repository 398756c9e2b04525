package sqltest

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

// lifeEvent is something that happens to a database between two holders. The role app owns the database.
type lifeEvent struct {
	name   string
	setUp  string                 // SQL that creates the table account; the default is plainAccount
	sql    string                 // the event as SQL of the owner
	action func(*testing.T, bank) // the event, if it is not SQL
	table  string                 // where both holders write afterwards; the default is account
	// The login roles of the two holders. The default is other, which owns nothing.
	staleRole, nextRole string
	nextEnv             []string

	report   string // what the takeover prints; if it is empty, the takeover must be silent
	exitCode int
	remedy   string // the statement that the report names, unless the takeover repairs the table
	// remedyWaits says that the takeover does not know the stale holder, whose transactions must end before the remedy.
	remedyWaits bool
}

const (
	plainAccount       = "CREATE TABLE account AS SELECT 1 AS id, 100 AS balance"
	partitionedAccount = `CREATE TABLE account (id int, balance int) PARTITION BY LIST (id);
		CREATE TABLE first PARTITION OF account FOR VALUES IN (1); INSERT INTO account VALUES (1, 100)`
	renameAccount  = "ALTER TABLE account RENAME TO renamed; "
	swapAccount    = renameAccount + "CREATE TABLE account AS TABLE renamed; "
	protectAccount = "CALL public.conch_fence_protect('public.account', 'deposits')"

	lifeRoles = `CREATE ROLE workers; GRANT pg_signal_backend TO workers;
		CREATE ROLE blue LOGIN IN ROLE workers; CREATE ROLE green LOGIN IN ROLE workers;
		CREATE ROLE deployer LOGIN IN ROLE app; ALTER ROLE deployer SET role = app;
		CREATE ROLE temporary_login LOGIN NOINHERIT IN ROLE workers; ALTER ROLE temporary_login SET role = workers`
)

var lifeEvents = []lifeEvent{
	{name: "restart", action: func(t *testing.T, b bank) { requireNoError(t, b.rig.Restart(0)) }},
	{name: "failover", action: func(t *testing.T, b bank) {
		requireNoError(t, b.rig.CreateReplica())
		b.expect(t, "conch lock deposits --fence -- true", 0, "")
		requireNoError(t, b.rig.FailOver())
	}},
	{name: "dump and restore", action: func(t *testing.T, b bank) {
		b.mustRun(t, `pg_dump -Fc -f dump; pg_restore --clean --exit-on-error -d "$PGDATABASE" dump`)
	}},
	{name: "routines of 1.3.0", action: func(t *testing.T, b bank) {
		execAll(t, b.db, releasedFenceScript(t, released.Version("1.3.0")), "DROP FUNCTION conch_fence_problems")
	}},

	{name: "column change", sql: "ALTER TABLE account ALTER balance TYPE bigint, ADD note text"},
	{name: "rename", sql: renameAccount, table: "renamed"},
	{name: "move to a schema", sql: "CREATE SCHEMA billing; ALTER TABLE account SET SCHEMA billing", table: "billing.account"},
	{name: "rename behind a view", sql: renameAccount + "CREATE VIEW account AS TABLE renamed"},
	{name: "rename behind two views", sql: renameAccount + "CREATE VIEW v2 AS TABLE renamed; CREATE VIEW account AS TABLE v2"},
	{
		name: "view of a new table", sql: renameAccount + `CREATE TABLE table_behind_the_view AS TABLE renamed;
			CREATE VIEW account AS TABLE table_behind_the_view`,
		report: "ZC008", exitCode: 126, remedy: "CALL conch_fence_protect('TABLE_BEHIND_THE_VIEW', 'deposits')",
	},
	{
		name: "view of a new table and the old one", sql: renameAccount + `CREATE TABLE table_behind_the_view AS TABLE renamed;
			CREATE VIEW account AS SELECT * FROM table_behind_the_view WHERE id IN (SELECT id FROM renamed)`,
		report: "ZC008", exitCode: 126, remedy: "CALL conch_fence_protect('TABLE_BEHIND_THE_VIEW', 'deposits')",
	},
	{
		name: "table in place of the view", sql: "DROP VIEW account; CREATE TABLE account AS TABLE renamed",
		action: func(t *testing.T, b bank) {
			execAll(t, b.db, renameAccount+"CREATE VIEW account AS TABLE renamed")
			b.mustRun(t, `psql -Xc "CALL conch_fence_advance('deposits', $(psql -XAtc 'SELECT token FROM conch_fence'))"`)
		},
		report: "ZC008", exitCode: 126, remedy: "CALL conch_fence_protect('public.account', 'deposits')",
	},
	{name: "swap and protect", sql: swapAccount + protectAccount},
	{name: "swap by a holder", sql: swapAccount, staleRole: "app", nextRole: "app", report: "accepted stale writes until now"},
	{
		name: "swap by the owner", sql: swapAccount,
		report: "ZC008", exitCode: 126, remedy: "CALL conch_fence_protect('public.account', 'deposits')",
	},
	{name: "detached partition", setUp: partitionedAccount, sql: "ALTER TABLE account DETACH PARTITION first", table: "first"},
	{
		name: "new partition", setUp: partitionedAccount, table: "second",
		sql:    "CREATE TABLE second PARTITION OF account FOR VALUES IN (2); INSERT INTO second VALUES (2, 100)",
		report: "unprotected partition", remedy: protectAccount,
	},
	{
		name: "new parent", table: "parent",
		sql:    "CREATE TABLE parent (LIKE account) PARTITION BY LIST (id); ALTER TABLE parent ATTACH PARTITION account DEFAULT",
		report: "unprotected parent", exitCode: 126, remedy: "CALL public.conch_fence_protect('public.parent', 'deposits')",
	},
	{
		name: "disabled trigger", sql: "ALTER TABLE account DISABLE TRIGGER USER",
		report: "disabled", remedy: "ALTER TABLE public.account ENABLE TRIGGER conch_fence",
	},
	{
		name: "disabled trigger of the fences", sql: "ALTER TABLE conch_fence DISABLE TRIGGER USER",
		report: "does not wait", remedy: "ALTER TABLE public.conch_fence ENABLE ALWAYS TRIGGER conch_fence_drain",
	},

	{name: "routines outside the search_path", table: "public.account", nextEnv: []string{"PGOPTIONS=-c search_path=elsewhere"}},
	{name: "fence table in a role's schema", sql: "CREATE SCHEMA other; CREATE TABLE other.conch_fence (LIKE conch_fence INCLUDING ALL)"},
	{name: "renamed schema", table: "shop.account", action: func(t *testing.T, b bank) {
		execAll(t, b.rig.admin, "ALTER DATABASE "+b.name+" SET search_path = shop")
		b.mustRun(t, `psql -XU conch -c "ALTER SCHEMA public RENAME TO shop"; `+upgradeCommand)
	}},
	{
		name: "second installation", nextEnv: []string{`PGOPTIONS=-c search_path="Bob's",public`},
		action: func(t *testing.T, b bank) {
			execAll(t, b.db, `CREATE SCHEMA "Bob's"; SET search_path = "Bob's";`+b.rig.fenceScript(t))
		},
		report: "second installation", remedy: `CALL "Bob's".conch_fence_protect('public.account', 'deposits')`, remedyWaits: true,
	},

	{name: "separate owner"},
	{name: "upgrade without EXECUTE for PUBLIC", action: func(t *testing.T, b bank) {
		execAll(t, b.db, "DROP FUNCTION conch_fence_current_tables, conch_fence_disconnect",
			"ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC",
			"REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA public FROM PUBLIC",
			"GRANT EXECUTE ON ALL ROUTINES IN SCHEMA public TO other", b.rig.fenceScript(t))
	}},
	{name: "group role", staleRole: "blue", nextRole: "green"},
	{name: "SET role to the owner", staleRole: "deployer", nextRole: "deployer"},
	{name: "SET role to a group", staleRole: "blue", nextRole: "temporary_login"},
}

// startLifeRig returns a rig whose server stays on its Unix socket, so that it can restart and fail over.
func startLifeRig(t *testing.T) *fenceRig {
	r := &fenceRig{pgServer: startPostgres(t)}
	r.admin.SetMaxIdleConns(0)
	r.endpoints = startConch(t, r.conch)
	execAll(t, r.admin, lifeRoles)
	return r
}

// newLifeBank is newBank for startLifeRig. All roles may write to its tables.
func (r *fenceRig) newLifeBank(t *testing.T, setUp string) bank {
	b := bank{rig: r, name: r.newDatabase(t)}
	b.shell, b.db = r.psqlShell(t, b.name), openDB(t, "pgx", r.DSN("app", b.name))
	b.db.SetMaxIdleConns(0)
	execAll(t, b.db, "ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE ON TABLES TO PUBLIC",
		"ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO PUBLIC", r.fenceScript(t), setUp, protectAccount)
	return b.with("CONCH_ENDPOINTS="+r.endpoints, "CONCH_TIMEOUT=1m", "CONCH_TTL=2m", "CONCH_LOCK_DELAY=0", "DATABASE_URL=")
}

// connectAsHolder acquires and releases the lock, and returns connections with that token.
func (b bank) connectAsHolder(t *testing.T, role string) *sql.DB {
	name := b.with("PGUSER="+role).expect(t, "conch lock deposits --quiet --fence -- printenv PGAPPNAME", 0, "conch:")
	db := openDB(t, "pgx", b.rig.DSN(role, b.name)+"&application_name="+strings.TrimSpace(name))
	db.SetMaxIdleConns(0)
	return db
}

// pauseAfter returns an open transaction that has run a statement.
func pauseAfter(t *testing.T, db *sql.DB, statement string) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	requireNoError(t, err)
	_, err = tx.Exec(statement)
	requireNoError(t, err)
	return tx
}

func wantStale(t *testing.T, db *sql.DB, table string) {
	t.Helper()
	if _, err := db.Exec("UPDATE " + table + " SET balance = 0"); !strings.Contains(fmt.Sprint(err), "ZC001") {
		t.Errorf("the stale holder's write returned %v, want ZC001", err)
	}
}

func TestFenceHoldsOrWarnsAfterEachEventOfADatabase(t *testing.T) {
	tier.Require(t, tier.SQL, "it creates a database for each event")
	t.Parallel()
	rig := startLifeRig(t)
	for _, e := range lifeEvents {
		t.Run(e.name, func(t *testing.T) { e.run(t, rig.newLifeBank(t, cmp.Or(e.setUp, plainAccount))) })
	}
	t.Run("roles that cannot end each other's transactions", func(t *testing.T) {
		b := rig.newLifeBank(t, plainAccount)
		stale := b.connectAsHolder(t, "other")
		tx := pauseAfter(t, stale, "UPDATE account SET balance = 105")
		next := b.start(t, "conch lock deposits --fence -- "+psqlAddOne)
		next.await(t, "grant pg_signal_backend")
		requireNoError(t, tx.Commit())
		next.wantExit(t, 0, "")
		wantStale(t, stale, "account")
		b.wantBalance(t, 106)
	})
}

func (e lifeEvent) run(t *testing.T, b bank) {
	table := cmp.Or(e.table, "account")
	stale := b.connectAsHolder(t, cmp.Or(e.staleRole, "other"))
	if e.action != nil {
		e.action(t, b)
	}
	execAll(t, b.db, e.sql)
	// One transaction of the stale holder is paused before its first write, and one after it.
	paused := []*sql.Tx{
		pauseAfter(t, stale, "SELECT FROM "+table+" FOR KEY SHARE"), pauseAfter(t, stale, "UPDATE "+table+" SET balance = 0"),
	}

	next := b.with(e.nextEnv...).with("PGUSER=" + cmp.Or(e.nextRole, "other"))
	const takeOver = "conch lock deposits --quiet --fence -- "
	if e.report != "" {
		if out := next.expect(t, takeOver+"true", e.exitCode, e.report); !strings.Contains(out, e.remedy) {
			t.Fatalf("the takeover printed %q, want the remedy %q", out, e.remedy)
		}
		if e.remedyWaits {
			requireNoError(t, errors.Join(paused[0].Rollback(), paused[1].Rollback()))
			paused = nil
		}
		execAll(t, b.db, e.remedy)
	}
	if out := next.expect(t, takeOver+strings.Replace(psqlAddOne, "account", table, 1), 0, ""); out != "" {
		t.Errorf("the takeover of a protected table printed %q, want nothing", out)
	}
	for i, tx := range paused {
		if tx.Commit() == nil {
			t.Errorf("the paused transaction %d committed, want it disconnected", i)
		}
	}
	wantStale(t, stale, table)
	if got := queryInt(t, b.db, "SELECT balance FROM "+table); got != 101 {
		t.Errorf("the balance is %d, want 101", got)
	}
}

func TestFencedHoldersOutlastRestartAndFailover(t *testing.T) {
	tier.Require(t, tier.SQL, "it waits for the periodic check of the fences")
	t.Parallel()
	b := startLifeRig(t).newLifeBank(t, plainAccount)
	execAll(t, b.db, "CREATE TABLE orders (id int)", "CALL conch_fence_protect('orders', 'orders/*')",
		"CALL conch_fence_advance('orders/0', 1)")
	stale := b.connectAsHolder(t, "app")
	requireNoError(t, b.rig.CreateReplica())

	// 1. The holders start while the database is down.
	restarted := make(chan error, 1)
	go func() { restarted <- b.rig.Restart(5 * time.Second) }()
	poll.Eventually(t, "the shutdown", func() bool { return b.db.Ping() != nil })
	const shards = 24
	holder := b.start(t, "conch lock deposits --fence -- sh -c 'echo started; read -r _; "+psqlAddOne+"'")
	worker := b.start(t, fmt.Sprintf("conch elect orders --shards %d --fence -- sh -c 'echo started; exec sleep 600'", shards))
	requireNoError(t, <-restarted)
	holder.await(t, "started\n")
	poll.Eventually(t, "all commands", func() bool { return strings.Count(worker.output(), "started\n") == shards })

	// 2. The replica lacks their advances, and one shard has a newer holder.
	worker.signal(t, syscall.SIGSTOP)
	requireNoError(t, b.rig.FailOver())
	const newer = 1 << 52
	execAll(t, b.db, fmt.Sprintf("CALL conch_fence_advance('orders/1', %d)", newer))
	worker.signal(t, syscall.SIGCONT)
	holder.await(t, "advanced again")
	wantStale(t, stale, "account")
	holder.proceed(t)
	holder.wantExit(t, 0, "")
	b.wantBalance(t, 101)
	poll.Eventually(t, "the fences of all shards", func() bool {
		return queryInt(t, b.db, "SELECT count(*) FROM conch_fence WHERE resource LIKE 'orders/%' AND token > 1") == shards
	})
	if got := queryInt(t, b.db, "SELECT token FROM conch_fence WHERE resource = 'orders/1'"); got != newer {
		t.Errorf("the newer holder's fence is at %d, want %d", got, newer)
	}
}

func TestAdvancesWaitForARestoreToFinish(t *testing.T) {
	tier.Require(t, tier.SQL, "it waits for the periodic check of the fences")
	t.Parallel()
	b := startLifeRig(t).newLifeBank(t, plainAccount)
	execAll(t, b.db, "CREATE TABLE orders (id int)", "CALL conch_fence_protect('orders', 'orders')",
		"CALL conch_fence_advance('orders', 1)")
	stale := b.connectAsHolder(t, "app")
	b.mustRun(t, "pg_dump -Fc -f dump")
	holder := b.start(t, "conch lock deposits --fence -- sh -c 'echo started; read -r _; "+psqlAddOne+"'")
	holder.await(t, "started\n")

	const restore = `pg_restore --single-transaction -d "$PGDATABASE" dump `
	execAll(t, b.db, "DROP TABLE account, orders, conch_fence")
	b.mustRun(t, restore+"--clean --if-exists --section pre-data")
	newcomer := b.start(t, "conch lock orders --fence -- true")
	newcomer.await(t, "wait for the restore")
	holder.await(t, "wait for the restore")
	b.mustRun(t, restore+"--section data --section post-data")

	newcomer.wantExit(t, 0, "")
	holder.await(t, "advanced again")
	wantStale(t, stale, "account")
	holder.proceed(t)
	holder.wantExit(t, 0, "")
	b.wantBalance(t, 101)
}

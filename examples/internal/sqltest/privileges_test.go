package sqltest

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
)

// A gateway such as PostgREST logs in as one role, switches to the role of each request, and lets the request call any routine.
const gatewayRoles = `CREATE ROLE anon; CREATE ROLE reader; CREATE ROLE writer;
	CREATE ROLE gateway LOGIN NOINHERIT IN ROLE anon, reader, writer, app;
	CREATE ROLE signaller LOGIN IN ROLE anon, reader, writer, pg_signal_backend`

// gatewayCaller is a login role, and the role that it has switched to.
type gatewayCaller struct{ login, role string }

func TestRoutinesGiveNoRoleANewPower(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	execAll(t, server.admin, gatewayRoles)
	current := server.fenceScript(t)
	for _, caller := range []gatewayCaller{
		{"other", "other"}, {"gateway", "anon"}, {"signaller", "anon"}, {"gateway", "reader"}, {"signaller", "reader"},
	} {
		t.Run(caller.login+" as "+caller.role, func(t *testing.T) {
			if effects := callEveryRoutine(t, server, caller, current); len(effects) > 0 {
				t.Errorf("the routines had the effects %q, want none", effects)
			}
		})
	}
	t.Run("a role that may advance ends only holders", func(t *testing.T) {
		effects := callEveryRoutine(t, server, gatewayCaller{"signaller", "writer"}, current)
		if !slices.Contains(effects, "ended holder") || slices.Contains(effects, "ended bystander") {
			t.Errorf("the routines had the effects %q, want them to end the holder and not the bystander", effects)
		}
	})
	t.Run("the script repairs 1.4.0", func(t *testing.T) {
		old, caller := releasedFenceScript(t, released.Version("1.4.0")), gatewayCaller{"gateway", "anon"}
		if effects := callEveryRoutine(t, server, caller, old); !slices.Contains(effects, "ended bystander") {
			t.Errorf("the routines of 1.4.0 had the effects %q, want them to end the bystander", effects)
		}
		if effects := callEveryRoutine(t, server, caller, old, current); len(effects) > 0 {
			t.Errorf("the upgraded routines had the effects %q, want none", effects)
		}
	})
}

// callEveryRoutine installs scripts in a new database, and calls each routine with every combination of harmful arguments. It returns
// what the calls did to the database and to two other connections of the gateway.
func callEveryRoutine(t *testing.T, server *pgServer, caller gatewayCaller, scripts ...string) (effects []string) {
	database := server.newDatabase(t)
	connect := func(role, name string) *sql.DB {
		db := openDB(t, "pgx", server.DSN(role, database)+"&application_name="+name)
		db.SetMaxOpenConns(1)
		return db
	}
	owner := connect("app", "owner")
	execAll(t, owner, scripts...)
	protectOrders(t, owner)
	execAll(t, owner, "GRANT SELECT ON conch_fence TO reader", "GRANT SELECT, INSERT, UPDATE ON conch_fence TO writer")
	const describeState = `SELECT (SELECT string_agg(f::text, ' ') FROM conch_fence f) ||
		(SELECT string_agg(pg_get_triggerdef(oid), ' ' ORDER BY oid) FROM pg_trigger)`
	before := queryStrings(t, owner, describeState)

	holder, bystander := connect("gateway", "conch:5"), connect("gateway", "bystander")
	pids := []string{queryStrings(t, holder, "SELECT pg_backend_pid()")[0], queryStrings(t, bystander, "SELECT pg_backend_pid()")[0]}
	victims := map[string]*sql.Tx{
		"holder":    pauseAfter(t, holder, "SET LOCAL ROLE app; INSERT INTO orders VALUES (1)"),
		"bystander": pauseAfter(t, bystander, "SELECT 1"),
	}
	db := connect(caller.login, "caller")
	execAll(t, db, "SET ROLE "+caller.role, "SET lock_timeout = 10") // Some calls wait for the holder before they are rejected.
	for _, call := range listCalls(t, owner, pids) {
		_, _ = db.Exec(call) // Most calls are rejected. Only their effects matter.
		if role := queryStrings(t, db, "SELECT current_user")[0]; role != caller.role {
			t.Fatalf("after %s, the caller has the role %s, want %s", call, role, caller.role)
		}
	}

	for name, tx := range victims {
		if _, err := tx.Exec("SELECT 1"); err != nil { // A signal that was sent earlier interrupts this statement.
			effects = append(effects, "ended "+name)
		}
		_ = tx.Rollback()
	}
	if after := queryStrings(t, owner, describeState); !slices.Equal(after, before) {
		effects = append(effects, fmt.Sprint("changed ", before, " to ", after))
	}
	return effects
}

// listCalls returns the statements that call each routine with every combination of the arguments for its types.
func listCalls(t *testing.T, db *sql.DB, pids []string) (calls []string) {
	arguments := map[string][]string{
		"integer": pids, "bigint": {"5", "6"}, "text": {"'r'", "'new'", "NULL"}, "boolean": {"true"},
		"oid": {"'orders'::regclass"}, "regclass": {"'orders'", "'conch_fence'"},
	}
	routines := queryStrings(t, db, `SELECT format('%s %s(%s', CASE prokind WHEN 'p' THEN 'CALL' ELSE 'SELECT' END, proname,
		oidvectortypes(proargtypes)) FROM pg_proc WHERE pronamespace = 'public'::regnamespace ORDER BY proname DESC`)
	for _, routine := range routines {
		start, types, _ := strings.Cut(routine, "(")
		lists := []string{""}
		for name := range strings.FieldsSeq(strings.ReplaceAll(types, ",", "")) {
			if len(arguments[name]) == 0 {
				t.Fatalf("the test has no argument of the type %s for %s)", name, routine)
			}
			var longer []string
			for _, list := range lists {
				for _, value := range arguments[name] {
					longer = append(longer, fmt.Sprintf("%s, %s::%s", list, value, name))
				}
			}
			lists = longer
		}
		for _, list := range lists {
			calls = append(calls, start+"("+strings.TrimPrefix(list, ", ")+")")
		}
	}
	return calls
}

// queryStrings returns the first column of a query's rows.
func queryStrings(t *testing.T, db *sql.DB, query string) (values []string) {
	t.Helper()
	rows, err := db.Query(query)
	requireNoError(t, err)
	defer rows.Close()
	for rows.Next() {
		var value string
		requireNoError(t, rows.Scan(&value))
		values = append(values, value)
	}
	requireNoError(t, rows.Err())
	return values
}

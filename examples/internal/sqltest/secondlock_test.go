package sqltest

import (
	"errors"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestRemediesMoveAllPartitionsToOneLock runs the statements that Conch suggests when a partition has another lock than its table.
func TestRemediesMoveAllPartitionsToOneLock(t *testing.T) {
	tier.Require(t, tier.CI, "starts PostgreSQL")
	t.Parallel()
	server := startPostgres(t)
	db := openDB(t, "pgx", server.DSN("app", server.newDatabase(t)))
	execAll(t, db, server.fenceScript(t))
	const (
		createTable = "CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);"
		protect     = "CALL conch_fence_protect('p', 'first')"
		attach      = `CREATE TABLE "P 2" (id int); CALL conch_fence_protect('"P 2"', 'second'); ALTER TABLE p ATTACH PARTITION "P 2" DEFAULT`
	)
	hintOf := func(statement, code string) string {
		_, err := db.Exec(statement)
		e, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || e.Code != code {
			t.Fatalf("%s returned %v, want %s", statement, err, code)
		}
		return regexp.MustCompile(`DROP TRIGGER.*'\)`).FindString(e.Hint)
	}
	wantMovedBy := func(remedy, resource string) {
		t.Helper()
		execAll(t, db, remedy)
		if n := queryInt(t, db, "SELECT count(*) FROM conch_fence_members('p'::regclass) WHERE resource = '"+resource+"'"); n != 3 {
			t.Errorf("after %q, %s protects %d of the 3 tables", remedy, resource, n)
		}
		execAll(t, db, "DROP TABLE p")
	}

	execAll(t, db, createTable+protect, attach)
	wantMovedBy(hintOf("CALL conch_fence_protect('p', 'third')", "ZC004"), "third")

	for _, resource := range []string{"first", "second"} {
		execAll(t, db, createTable+protect, attach)
		var remedy string
		requireNoError(t, db.QueryRow("SELECT remedy FROM conch_fence_problems() WHERE resource = $1", resource).Scan(&remedy))
		wantMovedBy(remedy, resource)
	}

	// The automatic repair of a replaced table takes no partition from another lock.
	execAll(t, db, createTable+protect, "CALL conch_fence_advance('first', 5)", "DROP TABLE p", createTable+attach)
	wantMovedBy(hintOf("CALL conch_fence_advance('first', 6, 'lock of cell default')", "ZC008"), "first")
}

package sqltest

import (
	"database/sql"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

// releasedFenceScript returns the file that a released conch fence sql prints. Reading the file saves the build of the release.
func releasedFenceScript(t testing.TB, r released.Release) string {
	t.Helper()
	return r.NeedFile(t, "cmd/conch/cli/locking/fence.sql")
}

// TestReleasedFenceSchemaSurvivesUpgradeAndRollback sets up databases with the script of each released conch fence sql. They must work
// with today's sdk/fence, with today's script on top, and after a return to the newest release's script. The protection and the
// token must survive each change.
func TestReleasedFenceSchemaSurvivesUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	var previous string
	for _, r := range slices.Backward(released.Since("1.2.0")) {
		script := releasedFenceScript(t, r)
		if script != previous { // Several releases have the same script.
			t.Run(r.Commit, func(t *testing.T) { checkReleasedFenceScript(t, server, r, script) })
		}
		previous = script
	}
}

func checkReleasedFenceScript(t *testing.T, server *pgServer, r released.Release, script string) {
	isNewest := r == released.Newest()
	changes := map[string]func(*testing.T, *sql.DB){"unchanged": func(*testing.T, *sql.DB) {}, "upgraded": server.installFence}
	if isNewest {
		changes["rolled back"] = func(t *testing.T, db *sql.DB) {
			server.installFence(t, db)
			execAll(t, db, script)
		}
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			setUp := func(t *testing.T, db *sql.DB) {
				execAll(t, db, script)
				protectOrders(t, db)
				change(t, db)
			}
			traps := postgresTraps
			// No change to Conch can alter an unchanged script, so the gate only shows that today's sdk/fence can call an older one.
			if name == "rolled back" || (name == "unchanged" && !isNewest && !tier.Includes(tier.SQL)) {
				const basic = "only the newest token writes"
				traps = map[string]string{basic: postgresTraps[basic]}
			}
			runPostgresTraps(t, server, traps, setUp)
			if r.Version == "1.2.0" { // This script lacks the other routines.
				return
			}
			t.Run("routines", func(t *testing.T) {
				tier.Require(t, tier.SQL, "it creates a database for each script")
				routines := maps.Clone(routineTraps)
				if name != "upgraded" && !isNewest { // Before 1.8.0, conch_fence_protect replaced the lock of a table.
					delete(routines, "a table has one lock")
				}
				runPostgresTraps(t, server, routines, setUp)
			})
		})
	}
}

// psqlShell returns a shell in which psql connects to a database as the role app.
func (s *pgServer) psqlShell(t *testing.T, database string) shell {
	return shell{t.TempDir(), []string{
		"PATH=" + strings.Join([]string{filepath.Dir(s.conch), s.Bin, os.Getenv("PATH")}, ":"),
		"PGHOST=" + s.Dir, "PGUSER=app", "PGDATABASE=" + database,
	}}
}

const upgradeCommand = "conch fence sql | psql -Xq -v ON_ERROR_STOP=1"

// The script is upgraded, and later rolled back, while holders write and take over.
func TestFenceLosesNoUpdateDuringSchemaUpgradeAndRollback(t *testing.T) {
	tier.Require(t, tier.SQL, "it keeps a server busy for several seconds")
	server := startPostgres(t)
	changeSchemaUnderLoad(t, server, releasedFenceScript(t, released.Newest()))
}

func changeSchemaUnderLoad(t *testing.T, server *pgServer, script string) {
	for _, isolation := range isolationLevels {
		t.Run(isolation, func(t *testing.T) {
			r := newRace(t, server, script, raceConfig{advance: advanceBySQL, isolation: isolation, writers: 6, hold: shortHold})
			r.startWriters()
			r.takeOver(t, 3)
			server.psqlShell(t, r.database).mustRun(t, upgradeCommand)
			r.takeOver(t, 5)
			server.psqlShell(t, r.database).mustRun(t, upgradeCommand)
			r.takeOver(t, 2)
			execAll(t, r.db, script)
			r.takeOver(t, 3)
			r.requireSafe(t)
		})
	}
}

func TestBlockedFenceSchemaUpgradeLeavesProtectedTableWritable(t *testing.T) {
	tier.Require(t, tier.SQL, "it waits for a timeout of 5 s")
	t.Parallel()
	server := startPostgres(t)
	database := server.newDatabase(t)
	db, sh := openDB(t, "pgx", server.DSN("app", database)), server.psqlShell(t, database)
	execAll(t, db, releasedFenceScript(t, released.Version("1.2.0"))) // An upgrade from this version alters the table of the fences.
	protectOrders(t, db)
	const write = "SET LOCAL conch.token = 5; INSERT INTO orders VALUES (1)"
	tx, err := db.Begin()
	requireNoError(t, err)
	_, err = tx.Exec(write)
	requireNoError(t, err)

	if out, err := sh.runScript(upgradeCommand); err == nil || !strings.Contains(out, "Run the script again") {
		t.Fatalf("the blocked upgrade returned the error %v, want a failure that prints \"Run the script again\"; it printed:\n%s",
			err, out)
	}
	execAll(t, db, write)
	requireNoError(t, tx.Commit())
	sh.mustRun(t, upgradeCommand)
	execAll(t, db, write)
}

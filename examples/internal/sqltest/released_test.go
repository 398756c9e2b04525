package sqltest

import (
	"database/sql"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
)

// TestReleasedFenceScript sets up databases with the script of a released conch fence sql. They must work with today's sdk/fence,
// with today's script on top, and after a return to the released script. The protection and the token must survive each change.
func TestReleasedFenceScript(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	for _, r := range released.All {
		if r.Level < 6 { // The command came with version 1.2.0.
			continue
		}
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			// The command prints this file. Reading the file saves the build of the release.
			script, err := os.ReadFile(filepath.Join(r.NeedSource(t), "cmd", "conch", "cli", "locking", "fence.sql"))
			requireNoError(t, err)
			installReleased := func(t *testing.T, db *sql.DB) { execAll(t, db, string(script)) }
			for name, change := range map[string]func(*testing.T, *sql.DB){
				"unchanged": func(*testing.T, *sql.DB) {},
				"upgraded":  server.installFence,
				"rolled back": func(t *testing.T, db *sql.DB) {
					server.installFence(t, db)
					installReleased(t, db)
				},
			} {
				t.Run(name, func(t *testing.T) {
					traps := postgresTraps
					if name == "rolled back" {
						const basic = "only the newest token writes"
						traps = map[string]string{basic: postgresTraps[basic]}
					}
					runPostgresTraps(t, server, traps, func(t *testing.T, db *sql.DB) {
						installReleased(t, db)
						protectOrders(t, db)
						change(t, db)
					})
				})
			}
		})
	}
}

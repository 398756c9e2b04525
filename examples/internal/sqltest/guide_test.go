package sqltest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

func (s shell) mustFail(t *testing.T, script, want string) {
	t.Helper()
	if out, err := s.runScript(script); err == nil || !strings.Contains(out, want) {
		t.Fatalf("%s returned the error %v, want a failure that prints %q; it printed:\n%s", script, err, want, out)
	}
}

// TestPostgresFencingGuideCommandsWork runs the commands of the fencing guide and its reference, from the installation to the removal.
func TestPostgresFencingGuideCommandsWork(t *testing.T) {
	tier.Require(t, tier.SQL, "it starts a server and a cluster")
	t.Parallel()
	server := startPostgres(t)
	database := server.newDatabase(t)
	db, sh := openDB(t, "pgx", server.DSN("app", database)), server.psqlShell(t, database)
	sh.env = append(sh.env, "CONCH_ENDPOINTS="+startConch(t, server.conch), "CONCH_TIMEOUT=1m")
	execAll(t, db, "CREATE TABLE orders (item text)", "CREATE TABLE invoices (item text)")
	const program = "#!/bin/sh\npsql -Xc \"INSERT INTO orders VALUES ('book')\"\n"
	requireNoError(t, os.WriteFile(filepath.Join(sh.dir, "import"), []byte(program), 0o700))
	runImport := recipeFromDocs(t, "--fence -- ./import")

	// 1. Only the holder writes.
	sh.mustRun(t, recipeFromDocs(t, "conch fence sql")+runImport+runImport+runImport)
	sh.mustFail(t, "./import", "with --fence")

	// 2. The status shows the fence and its table.
	status, err := sh.runScript(recipeFromReference(t, "conch_fence_tables()"))
	requireNoError(t, err)
	for _, want := range []string{"lock of cell default", "public.orders"} {
		if !strings.Contains(status, want) {
			t.Errorf("the documented status query printed %q, want %q in it", status, want)
		}
	}

	// 3. If the fence is ahead of the cluster's tokens, the error names the documented reset.
	execAll(t, db, "UPDATE conch_fence SET token = 2 * token")
	const reset = "DELETE FROM conch_fence WHERE resource = 'import'"
	sh.mustFail(t, runImport, reset)
	sh.mustRun(t, recipeFromReference(t, reset))
	sh.mustFail(t, "./import", "with --fence")
	sh.mustRun(t, runImport)

	// 4. An operator repairs the table of an election that has a leader.
	execAll(t, db, "CALL conch_fence_protect('invoices', 'billing')")
	sh.mustRun(t, "conch elect billing --once --fence -- true")
	sh.mustFail(t, "conch lock billing --fence -- true", "ZC007")
	leader := exec.Command(server.conch, "elect", "billing", "--fence", "--", "sh", "-c", "touch leading; exec cat")
	leader.Dir, leader.Env = sh.dir, append(os.Environ(), sh.env...)
	_, err = leader.StdinPipe() // The command reads its input until it is stopped.
	requireNoError(t, err)
	startInBackground(t, leader, nil)
	poll.Eventually(t, "the leader's command", func() bool {
		_, err := os.Stat(filepath.Join(sh.dir, "leading"))
		return err == nil
	})
	sh.mustRun(t, `echo "INSERT INTO invoices VALUES ('repair')" | `+recipeFromReference(t, "--preempt"))
	if rows := queryInt(t, db, "SELECT count(*) FROM invoices"); rows != 1 {
		t.Errorf("the table invoices has %d rows after the documented repair, want 1", rows)
	}

	// 5. The owner of a shard writes, and the owner of the former lock does not start.
	sh.mustFail(t, recipeFromReference(t, "'orders/*'"), "already protected")
	sh.mustRun(t, recipeFromReference(t, "DROP TRIGGER")+recipeFromReference(t, "'orders/*'")+"conch lock orders/1 --fence -- ./import")
	sh.mustFail(t, runImport, "no table of the database")

	// 6. Without the trigger, anyone writes.
	sh.mustRun(t, recipeFromReference(t, "DROP TRIGGER")+"./import")
	if rows := queryInt(t, db, "SELECT count(*) FROM orders"); rows != 6 {
		t.Errorf("the table orders has %d rows after all commands of the guide, want 6", rows)
	}
}

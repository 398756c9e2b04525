package sqltest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

// psqlAddOne is a command that adds 1 to the balance.
const psqlAddOne = `psql -Xqc "UPDATE account SET balance = balance + 1"`

// TestFenceFlagRunsCommandOnlyAfterAdvancingFence runs its subtests in order, each with a database of its own. The last subtest enables
// authentication.
func TestFenceFlagRunsCommandOnlyAfterAdvancingFence(t *testing.T) {
	t.Parallel()
	rig := startFenceRig(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, bank)
	}{
		{"several and nested locks", testSeveralLocks},
		{"a lock and an election of one name", testLockAndElection},
		{"a failed step does not start the command", testFailedSteps},
		{"the caller's wait limits an outage", testWaitLimitsOutage},
		{"a replaced table causes a warning", testWarning},
		{"a loss cancels the advance", testLossDuringAdvance},
		{"a signal cancels the advance", testSignalDuringAdvance},
		{"a leader advances the fence in each term", testEachTerm},
		{"TLS", testTLS},
		{"the password stays secret", testPasswordStaysSecret},
		{"a job that could not start keeps its period", testPeriodIsKept},
		{"crontab", testCrontab},
		{"a second cell", testSecondCell},
		{"authentication", testAuthentication},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, rig.newBank(t)) })
	}
}

func (b bank) wantNotStarted(t *testing.T) {
	t.Helper()
	if _, err := os.Stat(filepath.Join(b.dir, "started")); err == nil {
		t.Error("the command was started, want it not to start")
	}
}

func testSeveralLocks(t *testing.T, b bank) {
	execAll(t, b.db, "CREATE TABLE audit (n int)", "CALL conch_fence_protect('audit', 'audit/*')")
	const writeBoth = `psql -Xqc "UPDATE account SET balance = balance + 1; INSERT INTO audit VALUES (1)"`
	b.expect(t, "conch lock unprotected --and deposits --and audit/1 --fence -- "+writeBoth, 0, "")
	b.expect(t, "conch lock deposits --fence -- conch lock unfenced -- conch lock audit/1 --fence -- "+writeBoth, 0, "")
	pooled := b.with("PGPORT=" + b.startPooler(t, "application_name_add_host = 1"))
	pooled.expect(t, "conch lock deposits --fence -- conch elect audit/leader --fence -- "+writeBoth, 0, "")
	b.expect(t, "conch lock deposits --fence -- "+writeBoth, 1, "belongs to another lock")
	b.wantBalance(t, 103)

	// The fence of the lock that --or did not acquire stays with its holder.
	const insert = `psql -Xqc "INSERT INTO audit VALUES (2)"`
	const otherHolder = "env -u CONCH_FENCE_TOKENS conch lock audit/1 --or audit/2 --fence -- true"
	b.expect(t, "conch lock audit/1 --fence -- sh -ec '"+otherHolder+"; "+insert+"'", 0, "")
	b.expect(t, "conch lock audit/1 -- conch lock audit/1 --or audit/2 --fence -- "+insert, 0, "")

	// After losing one shard, a holder of two shards would still pass the check with the other shard's fence.
	b.expect(t, "conch lock audit/1 --and audit/2 --fence -- touch started", 126, `already has "audit/1"`)
	b.expect(t, "conch lock audit/1 --fence -- conch lock audit/2 --fence -- touch started", 126, `already has "audit/1"`)
	b.wantNotStarted(t)
}

func testLockAndElection(t *testing.T, b bank) {
	b.expect(t, "conch lock deposits --fence -- "+psqlAddOne, 0, "")
	out := b.expect(t, "conch elect deposits --fence -- touch started", 126, "belongs to the lock of cell default, not to the election")
	if !strings.Contains(out, "DELETE FROM conch_fence WHERE resource = 'deposits'") {
		t.Errorf("conch elect printed %q, want it to contain the DELETE statement that resets the fence", out)
	}
	b.wantNotStarted(t)
	execAll(t, b.db, "DELETE FROM conch_fence WHERE resource = 'deposits'")
	b.expect(t, "conch elect deposits --fence -- "+psqlAddOne, 0, "")
	b.wantBalance(t, 102)
}

func testFailedSteps(t *testing.T, b bank) {
	b.expect(t, "conch lock deposits --fence -- true", 0, "")
	// With --try, each command also shows that the previous command has released the lock, despite --at-least.
	const flags = " --try --at-least 1h --quiet --fence -- touch started"
	b.expect(t, "conch lock deposit"+flags, 126, "is protected by deposit: check the name")
	for env, want := range map[string]string{
		"PGDATABASE=missing":             "cannot connect to PostgreSQL with the PG variables",
		"PGDATABASE=postgres":            "conch fence sql | psql",
		"PGPORT=" + b.startPooler(t, ""): "set application_name_add_host = 1",
		"CONCH_FENCE_URL=mysql://db":     "CONCH_FENCE_URL is invalid",
		"DATABASE_URL=" + postgresURL("app", b.rig.port, b.name) + "?schema=public": "set CONCH_FENCE_URL to a URL without",
	} {
		b.with(env).expect(t, "conch lock deposits"+flags, 126, want)
	}
	execAll(t, b.db, "UPDATE conch_fence SET token = token + 1000000")
	b.expect(t, "conch lock deposits"+flags, 126, "If the Conch cluster was recreated")
	b.expect(t, "conch lock deposits --try -- true", 0, "")
	b.wantNotStarted(t)
}

func testWaitLimitsOutage(t *testing.T, b bank) {
	down := b.with("PGPORT=" + freePort(t))
	for _, command := range []string{"conch lock deposits", "conch elect deposits"} {
		down.expect(t, command+" --wait 1s -E 0 --fence -- touch started", 126, "retrying --fence for up to 1s")
		if out := down.expect(t, command+" --try -E 0 --fence -- touch started", 126, "refused"); strings.Contains(out, "retrying") {
			t.Errorf("%s --try printed %q, want no retry", command, out)
		}
	}
	// conch once tries its lock too, but its user has not asked for a shorter time.
	for _, command := range []string{"conch lock deposits", "conch once deposits --every 8760h"} {
		p := down.start(t, command+" --fence -- touch started")
		p.await(t, "retrying --fence for up to 60s")
		p.signal(t, syscall.SIGTERM)
		<-p.exited
	}
	b.wantNotStarted(t)
}

func testWarning(t *testing.T, b bank) {
	b.expect(t, "conch lock deposits --fence -- true", 0, "")
	execAll(t, b.db, "DROP TABLE account", "CREATE TABLE account AS SELECT 100 AS balance")
	b.expect(t, "conch lock deposits --quiet --fence -- "+psqlAddOne, 0, "the table public.account was replaced")
	b.wantBalance(t, 101)
}

const countBlockedAdvances = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"

// startBlocked starts a command line, and returns when its advance waits for a transaction that lasts until the end of the test.
func (b bank) startBlocked(t *testing.T, line string) *process {
	t.Helper()
	tx, err := b.db.Begin()
	requireNoError(t, err)
	t.Cleanup(func() { _ = tx.Rollback() })
	_, err = tx.Exec("LOCK TABLE conch_fence")
	requireNoError(t, err)
	p := b.start(t, line)
	poll.Eventually(t, "a blocked advance", func() bool { return queryInt(t, b.db, countBlockedAdvances) == 1 })
	return p
}

func (b bank) wantAdvanceCanceled(t *testing.T) {
	t.Helper()
	b.wantNotStarted(t)
	poll.Eventually(t, "the end of the advance in the server", func() bool { return queryInt(t, b.db, countBlockedAdvances) == 0 })
}

func testLossDuringAdvance(t *testing.T, b bank) {
	holder := b.startBlocked(t, "conch lock deposits --lock-delay 1h --fence -- touch started")
	var token int
	name := "SELECT application_name FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'conch:%'"
	requireNoError(t, b.db.QueryRow("SELECT substr(("+name+"), 7)::bigint").Scan(&token))
	b.expect(t, fmt.Sprint("conch locks break deposits --reason test --token ", token), 0, "")
	holder.wantExit(t, 70, "lost lock deposits before touch was started")
	b.wantAdvanceCanceled(t)
	b.expect(t, "conch lock deposits --wait 1m -- true", 0, "") // Nothing has run, so the lock delay ends early.
}

func testSignalDuringAdvance(t *testing.T, b bank) {
	leader := b.startBlocked(t, "conch elect deposits --at-least 1h --fence -- touch started")
	leader.signal(t, syscall.SIGTERM)
	leader.wantExit(t, -1, "stopped waiting")
	b.wantAdvanceCanceled(t)
	b.expect(t, "conch elect deposits --try -- true", 0, "")
}

func testEachTerm(t *testing.T, b bank) {
	const command = `sh -ec 'psql -XAtqc "UPDATE account SET balance = balance + 1 RETURNING balance * 1000"; read -r _'`
	leader := b.start(t, "conch elect deposits --fence -- "+command)
	leader.await(t, "101000")
	b.expect(t, "conch elect deposits --priority 1 --preempt --once --fence -- "+psqlAddOne, 0, "")
	leader.await(t, "103000")
	leader.proceed(t)
	leader.wantExit(t, 0, "campaigning again")
	b.wantBalance(t, 103)
}

func (b bank) securedURL() string { return postgresURL("secured:"+securedPassword, b.rig.port, b.name) }

func testTLS(t *testing.T, b bank) {
	verified := b.securedURL() + "?sslmode=verify-full&sslrootcert=" + b.rig.certificate
	b.with("PGPORT="+freePort(t), "DATABASE_URL="+verified).
		expect(t, `conch lock deposits --fence -- `+psqlAddOne+` "$DATABASE_URL"`, 0, "")
	requireNoError(t, os.WriteFile(filepath.Join(b.dir, ".pgpass"), []byte("*:*:*:secured:"+securedPassword+"\n"), 0o600))
	b.with("PGUSER=secured", "HOME="+b.dir, "PGSSLMODE=verify-full", "PGSSLROOTCERT="+b.rig.certificate).
		expect(t, "conch lock deposits --fence -- env PGPASSFILE=.pgpass "+psqlAddOne, 0, "") // psql 14 ignores HOME.
	b.wantBalance(t, 102)

	// A public CA certifies any host for its owner, so only the host name can identify the database.
	publicCA := b.with("SSL_CERT_FILE="+b.rig.certificate, "HOME="+b.dir)
	for _, params := range []string{"?sslmode=verify-ca", "?sslmode=verify-ca&sslrootcert=system"} {
		publicCA.with("CONCH_FENCE_URL="+b.securedURL()+params).expect(t, "conch lock deposits --fence -- true", 0, "")
		otherHost := strings.Replace(b.securedURL(), "127.0.0.1", "db.example", 1) + params + "&hostaddr=127.0.0.1"
		publicCA.with("CONCH_FENCE_URL="+otherHost).expect(t, "conch lock deposits --fence -- touch started", 126, "match db.example")
	}
	for url, want := range map[string]string{
		strings.Replace(verified, "127.0.0.1", "localhost", 1): "failed to verify certificate",
		b.securedURL() + "?sslmode=verify-full":                "unknown authority",
		b.securedURL() + "?sslmode=disable":                    "no encryption",
	} {
		b.with("CONCH_FENCE_URL="+url).expect(t, "conch lock deposits --fence -- touch started", 126, want)
	}
	b.wantNotStarted(t)
}

func testPasswordStaysSecret(t *testing.T, b bank) {
	wantSecret := func(what, text string) {
		t.Helper()
		if strings.Contains(text, "SECRET") {
			t.Errorf("%s contains the password, want it hidden:\n%s", what, text)
		}
	}
	for i, c := range []struct{ url, want string }{
		{postgresURL("secured:wrong-SECRET", b.rig.port, b.name), "password authentication failed"},
		{b.securedURL() + "missing", "does not exist"},
		{postgresURL("secured:SECRET%zz", b.rig.port, b.name), "CONCH_FENCE_URL is invalid"},
		{b.securedURL(), "no table of the database"},
	} {
		line := fmt.Sprintf("conch once secret%d --every 24h --keep-stderr --fence -- true", i)
		wantSecret("the error", b.with("CONCH_FENCE_URL="+c.url).expect(t, line, 126, c.want))
	}
	unreachable := b.with("CONCH_FENCE_URL=" + postgresURL("secured:SECRET", freePort(t), b.name))
	retrying := unreachable.start(t, "conch lock deposits --fence -- true")
	retrying.await(t, "connection refused")
	retrying.signal(t, syscall.SIGTERM)
	wantSecret("the warning", retrying.wantExit(t, -1, "retrying --fence"))
	misplaced := b.with("CONCH_FENCE=" + b.securedURL())
	wantSecret("the usage error", misplaced.expect(t, "conch lock deposits -- true", 64, "put the database's URL into CONCH_FENCE_URL"))
	wantSecret("the usage error", b.expect(t, "conch lock deposits --fence="+b.securedURL()+" -- true", 64, "CONCH_FENCE_URL"))
	wantSecret("the job's record", b.expect(t, "conch jobs status secret0 -o json", 0, "password authentication failed"))
	wantSecret("the list of jobs", b.expect(t, "conch jobs ls -o json", 0, "secret3"))

	// The shell prints the arguments of itself, of the guard and of conch.
	const listAncestors = `sh -c 'ps -ww -o args -p $$,$PPID,$(ps -o ppid= -p $PPID | tr -d " "); conch locks show deposits -o json'`
	holder := b.with("CONCH_FENCE_URL=" + b.securedURL())
	wantSecret("the process list", holder.expect(t, "conch lock deposits --show-args --fence -- "+listAncestors, 0, "__guard"))
}

// A rejected credential is the transient error that fails without a wait.
func testPeriodIsKept(t *testing.T, b bank) {
	rejected := b.with("CONCH_FENCE_URL=" + postgresURL("secured:expired", b.rig.port, b.name))
	for i, flags := range []string{"", "--attempts 2"} {
		execAll(t, b.db, "DROP TRIGGER conch_fence ON account", fmt.Sprintf("CALL conch_fence_protect('account', 'kept%d')", i))
		line := fmt.Sprintf("conch once kept%d --every 8760h %s --fence -- %s", i, flags, psqlAddOne)
		rejected.expect(t, line, 126, "was not started")
		b.expect(t, line, 0, "")
		rejected.expect(t, fmt.Sprintf("conch once run kept%d --fence -- true", i), 126, "was not started")
		b.expect(t, line, 0, "skipped")
		b.wantBalance(t, 101+i)
	}
}

func testCrontab(t *testing.T, b bank) {
	crontab := "CONCH_FENCE_URL=" + b.securedURL() + "\n# conch: deposits --fence\n* * * * * " + psqlAddOne + "\n"
	requireNoError(t, os.WriteFile(filepath.Join(b.dir, "crontab"), []byte(crontab), 0o600))
	b.expect(t, "conch cron --check crontab", 0, "deposits")
	b.expect(t, "conch cron crontab --run deposits", 0, "")
	b.wantBalance(t, 101)
	t.Run("scheduled", func(t *testing.T) {
		tier.Require(t, tier.SQL, "waits for the next minute")
		scheduler := b.start(t, "conch cron crontab")
		scheduler.await(t, "deposits: succeeded")
		scheduler.signal(t, syscall.SIGTERM)
		<-scheduler.exited
		b.wantBalance(t, 102)
	})
	if out := b.expect(t, "conch jobs status deposits -o json", 0, "deposits"); strings.Contains(out, "SECRET") {
		t.Errorf("the output of conch jobs status contains the password, want it hidden:\n%s", out)
	}
}

func testSecondCell(t *testing.T, b bank) {
	b.expect(t, "conch cells create second", 0, "")
	b.expect(t, "conch lock deposits --cell second --fence -- "+psqlAddOne, 0, "")
	b.expect(t, "conch lock deposits --fence -- touch started", 126, "belongs to the lock of cell second, not to the lock of cell default")
	b.expect(t, "conch lock deposits --cell second --fence -- conch lock other --cell default --fence -- touch started", 64,
		`cannot run under the --fence of cell "second"`)
	b.wantNotStarted(t)
	b.wantBalance(t, 101)
}

func testAuthentication(t *testing.T, b bank) {
	execAll(t, b.db, "DROP TRIGGER conch_fence ON account", "CALL conch_fence_protect('account', 'team/deposits')")
	b.with("CONCH_ENDPOINTS=").expect(t, "conch auth enable --now --out admin.token --data-dir "+b.rig.nodeDir, 0, "")
	admin := b.with("CONCH_CREDENTIAL_FILE=admin.token")
	admin.expect(t, "conch auth credential create team/job --out job.token", 0, "")
	admin.expect(t, "conch auth grant add client team/job --under team", 0, "")
	b.with("CONCH_CREDENTIAL_FILE=job.token").expect(t, "conch lock team/deposits --fence -- "+psqlAddOne, 0, "")
	b.expect(t, "conch lock team/deposits --fence -- "+psqlAddOne, 1, "")
	b.wantBalance(t, 101)
}

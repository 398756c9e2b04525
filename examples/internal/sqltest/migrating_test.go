package sqltest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
)

// This file tests the recipes of docs/migrating.md against the real systems.

const migratingPage = "migrating.md"

// reportScript is the job whose lock is moved. It runs until the test creates the file HOST.end, or removes the directory.
const reportScript = `#!/bin/sh
if mkdir running 2>/dev/null; then echo "running alone"; else echo "running beside another host"; fi
while [ -e report.sh ] && [ ! -e "$HOST.end" ]; do sleep 0.02; done
rm -rf running
`

// rollout holds the commands of a host before the move, after the first rollout and after the second rollout.
type rollout struct {
	old, both, conch string
	oldLockAwaited   string // a script that succeeds once a host waits for the old lock
}

// startEtcd starts an etcd server, and returns a bank in which etcdctl uses that server.
func startEtcd(t *testing.T, b bank) bank {
	t.Helper()
	client, peer := "http://127.0.0.1:"+freePort(t), "http://127.0.0.1:"+freePort(t)
	startInBackground(t, exec.Command(findProgram(t, "etcd"), "--data-dir", filepath.Join(t.TempDir(), "etcd"),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer), nil)
	b = b.with("ETCDCTL_ENDPOINTS="+client, "ETCDCTL_DIAL_TIMEOUT=1m", "ETCDCTL_COMMAND_TIMEOUT=1m")
	b.retryUntilSuccess(t, "etcdctl put ready yes")
	return b
}

// etcdRollout returns the page's three commands, without their comments.
func etcdRollout(t *testing.T) rollout {
	t.Helper()
	text := regexp.MustCompile(` +#.*`).ReplaceAllString(recipeFromPage(t, migratingPage, "etcdctl lock"), "")
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if len(lines) != 3 {
		t.Fatalf("the etcdctl example of %s has %d lines, want 3: %q", migratingPage, len(lines), lines)
	}
	return rollout{lines[0], lines[1], lines[2], `[ "$(etcdctl get report/ --prefix --keys-only | grep -c .)" = 2 ]`}
}

// pythonRollout returns the commands for the page's Python program that contains a text. The program before the move is the same
// program without its Conch lock.
func pythonRollout(t *testing.T, text, oldLockAwaited string) rollout {
	t.Helper()
	both := recipeFromPage(t, migratingPage, text)
	command := func(program string) string {
		path := filepath.Join(t.TempDir(), "report.py")
		requireNoError(t, os.WriteFile(path, []byte(program), 0o600))
		return "env PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=" + absolutePath(t, "../../../clients/python") + " python3 " + path
	}
	old := strings.Replace(both, `with conch.lock("report"):`, "if True:", 1)
	return rollout{command(old), command(both), etcdRollout(t).conch, oldLockAwaited}
}

func (b bank) writeProgram(t *testing.T, name, text string) {
	t.Helper()
	// A shell writes the file, because the fork of a parallel test could keep the file open and busy.
	mustSucceed(t, exec.Command("sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, filepath.Join(b.dir, name), text))
}

func TestLockStaysExclusiveDuringMigrationToConch(t *testing.T) {
	findProgram(t, "etcdctl")
	t.Parallel()
	rig := startFenceRig(t)
	t.Run("etcd", func(t *testing.T) { testMixedHosts(t, startEtcd(t, rig.newBank(t)), etcdRollout(t)) })
	t.Run("Redis", func(t *testing.T) {
		programs.Require(t, "python3-redis")
		port := freePort(t)
		startInBackground(t, exec.Command(findProgram(t, "redis-server"), "--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir()), nil)
		b, cli := rig.newBank(t).with("REDIS_URL=redis://127.0.0.1:"+port), "redis-cli -p "+port
		b.retryUntilSuccess(t, cli+" PING")
		// The last command of both the holder and a waiter is SET.
		testMixedHosts(t, b, pythonRollout(t, "REDIS_URL", `[ "$(`+cli+` CLIENT LIST | grep -c ' cmd=set ')" = 2 ]`))
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		const awaited = `[ "$(psql -XAtc "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")" = 1 ]`
		testMixedHosts(t, rig.newBank(t), pythonRollout(t, "pg_advisory_lock", awaited))
	})
}

// testMixedHosts starts the job on a second host while it runs on a first host, for each pair of commands that meet in a rollout.
func testMixedHosts(t *testing.T, b bank, r rollout) {
	const conchLockAwaited = `conch locks show report -o json | jq -e '.waiters | length == 1'`
	for _, pair := range []struct{ name, first, second, awaited, want string }{
		{"old then both", r.old, r.both, r.oldLockAwaited, "running alone"},
		{"both then old", r.both, r.old, r.oldLockAwaited, "running alone"},
		{"both then both", r.both, r.both, r.oldLockAwaited, "running alone"},
		{"both then Conch", r.both, r.conch, conchLockAwaited, "running alone"},
		{"Conch then both", r.conch, r.both, conchLockAwaited, "running alone"},
		{"without the first rollout", r.old, r.conch, "false", "running beside another host"},
	} {
		t.Run(pair.name, func(t *testing.T) {
			b := b
			b.dir = t.TempDir()
			b.writeProgram(t, "report.sh", reportScript)
			first := b.with("HOST=first").start(t, pair.first)
			first.await(t, "running alone")
			second := b.with("HOST=second").start(t, pair.second)
			poll.Eventually(t, "the second host to wait or run", func() bool {
				_, err := b.runScript(pair.awaited)
				return err == nil || second.hasExited() || strings.Contains(second.output(), "running")
			})
			b.mustRun(t, "touch first.end second.end")
			first.wantExit(t, 0, "")
			second.wantExit(t, 0, pair.want)
		})
	}
}

// depositScript adds 10 to the balance under the token in the variable that TOKEN_VARIABLE names. Between its read and its write, it
// waits while the file HOST.pause exists.
const depositScript = `#!/bin/sh -e
token=$(printenv "$TOKEN_VARIABLE")
psql -Xq -c "CALL conch_fence_advance('deposits', $token)"
balance=$(psql -XAtc "SELECT balance FROM account")
echo "read the balance"
while [ -e "$HOST.pause" ]; do sleep 0.02; done
psql -Xq -c "SET conch.token = '$token'; UPDATE account SET balance = $balance + 10" || echo "the write was rejected"
`

// TestFencingTokensIncreaseAcrossMigrationFromEtcd pauses a holder of the etcd lock between its read and its write, until the move is
// complete.
func TestFencingTokensIncreaseAcrossMigrationFromEtcd(t *testing.T) {
	findProgram(t, "etcdctl")
	t.Parallel()
	r := etcdRollout(t)
	b := startEtcd(t, startFenceRig(t).newBank(t))
	b.writeProgram(t, "report.sh", depositScript)
	withOldToken, withConchToken := b.with("TOKEN_VARIABLE=ETCD_LOCK_REV"), b.with("TOKEN_VARIABLE=CONCH_TOKEN")
	b.mustRun(t, "for i in 1 2 3 4 5; do etcdctl put ready $i; done; touch old.pause")
	paused := withOldToken.with("HOST=old").start(t, r.old)
	paused.await(t, "read the balance")
	paused.signal(t, syscall.SIGSTOP)
	b.retryUntilSuccess(t, `[ -z "$(etcdctl get report/ --prefix --keys-only)" ]`) // The paused holder's lease expires.

	withOldToken.expect(t, r.both, 0, "")
	withConchToken.expect(t, r.conch, 0, "") // The tokens of a new cluster are above etcd's revisions.
	b.wantBalance(t, 120)

	paused.signal(t, syscall.SIGCONT)
	b.mustRun(t, "rm old.pause")
	paused.await(t, "the write was rejected")
	withOldToken.expect(t, r.both, 1, "is stale") // This host has not had the second rollout yet.
	b.wantBalance(t, 120)

	// Only the recipe gets past the tokens of an old system that has counted further than the clock.
	recipe := recipeFromPage(t, migratingPage, "--above")
	above, err := strconv.ParseUint(regexp.MustCompile(`--above (\d+)`).FindStringSubmatch(recipe)[1], 10, 64)
	requireNoError(t, err)
	b.mustRun(t, fmt.Sprintf(`psql -Xq -c "CALL conch_fence_advance('deposits', %d)"`, above))
	withConchToken.expect(t, r.conch, 1, "is stale")
	b.mustRun(t, recipe)
	withConchToken.with("CONCH_CELL=jobs").expect(t, r.conch, 0, "")
	b.wantBalance(t, 130)
	b.mustRun(t, fmt.Sprintf(`conch --cell jobs kv put key value -o json | jq -e '.revision | tonumber > %d'`, above))
}

//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// pythonPrelude begins each Python script of this file. cli runs conch, and blocks the event loop meanwhile.
const pythonPrelude = `
import asyncio, conch, json, os, resource, subprocess, sys, threading

def cli(*args):
    return subprocess.run([os.environ["CONCH"], *map(str, args)], check=True, capture_output=True).stdout

def shown(name):
    reply = subprocess.run([os.environ["CONCH"], "locks", "show", name, "-o", "json"], capture_output=True)
    return json.loads(reply.stdout) if reply.returncode == 0 else {}

def raises(code, call):
    try:
        call()
    except conch.ConchError as e:
        assert e.code == code, e
    else:
        raise AssertionError(f"no {code}")

async def until(condition):
    while not condition():
        await asyncio.sleep(0.02)
`

// nodePrelude is pythonPrelude for Node.
const nodePrelude = `
import assert from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";
import * as conch from "./conch.mjs";
import { cli, shown, times, until } from "./test/helpers.mjs";
`

// runPython runs a script with the Python client of the repository.
func runPython(t *testing.T, c *cluster.Cluster, script string) {
	t.Helper()
	mustRunProgram(t, filepath.Join(repository, "clients", "python"), scriptEnv(c), "python3", "-B", "-c", pythonPrelude+script)
}

// runNode runs a script with the Node client of the repository.
func runNode(t *testing.T, c *cluster.Cluster, script string) {
	t.Helper()
	mustRunProgram(t, filepath.Join(repository, "clients", "node"), scriptEnv(c), "node", "--input-type=module", "-e", nodePrelude+script)
}

func scriptEnv(c *cluster.Cluster) []string {
	return []string{"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH=" + binary, "CONCH_TIMEOUT=" + testenv.Timeout.String()}
}

// TestNodeClientWaiterAbortedAtGrantIsNotPreviousHolder checks that a waiter that is aborted at the moment of its grant does not
// become the predecessor.
func TestNodeClientWaiterAbortedAtGrantIsNotPreviousHolder(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	c := startCluster(t)
	runNode(t, c, nodeCancelledAtGrant)
	ctx := timeoutContext(t, time.Minute)
	session := cluster.MustOpenSession(t, dialCluster(t, c))
	lock, err := session.Lock(ctx, "granted/node")
	must(t, err)
	if p := lock.Predecessor(); p.Reason != "evidence" {
		t.Errorf("the lock's previous holder is %+v, want the holder whose lock was broken with the reason \"evidence\"", p)
	}
}

const nodeCancelledAtGrant = `
const quiet = new conch.Client(undefined, { logger: { info() {}, warn() {} } });
const first = await quiet.lock("granted/node", { ttlMs: 600_000 }), stop = new AbortController();
const waiter = conch.lock(first.name, { ttlMs: 600_000, signal: stop.signal });
await until(async () => (await shown(first.name)).waiterCount);
cli("locks", "break", first.name, "--token", first.token, "--force", "--reason", "evidence");
stop.abort();
await assert.rejects(waiter, { name: "AbortError" });
`

// TestPythonAndNodeClientsHoldMoreLocksThanOpenFileLimit checks that one client serves more tasks than the process may open files.
func TestPythonAndNodeClientsHoldMoreLocksThanOpenFileLimit(t *testing.T) {
	tier.Require(t, tier.Clients, "takes thousands of locks")
	testenv.RequireIdle(t, "thousands of sessions must not expire")
	c := startCluster(t)
	t.Run("python", func(t *testing.T) { runPython(t, c, pythonMany) })
	t.Run("node", func(t *testing.T) {
		mustRunProgram(t, filepath.Join(repository, "clients", "node"), scriptEnv(c),
			"sh", "-c", `ulimit -n 1024 && exec node --input-type=module -e "$0"`, nodePrelude+nodeMany)
	})
}

const pythonMany = `
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))

async def main(tasks):
    client = conch.AsyncClient()

    async def use(name):
        async with client.lock(name, ttl=60) as lock:
            lock.check()

    # All hold a lock at the same time. The last holder hears of a break.
    held = [client.lock(f"python/{i}", ttl=60) for i in range(tasks)]
    assert all(await asyncio.gather(*(lock.acquire() for lock in held)))
    last = max(held, key=lambda lock: lock.token)
    cli("locks", "break", last.name, "--token", last.token, "--reason", "test")
    await until(lambda: not last.locked())
    raises("CLAIM_BROKEN", last.check)
    held.remove(last)

    # Waiters for many locks, and many waiters for one lock, do not keep a free lock from its caller.
    waiters = asyncio.gather(*(use(lock.name) for lock in held[:300]), *(use(held[0].name) for _ in range(tasks // 4)))
    await until(lambda: shown(held[299].name).get("waiter_count"))
    await use("python/free")
    await asyncio.gather(waiters, *(lock.release() for lock in held))

asyncio.run(main(2000))
`

const nodeMany = `
process.removeAllListeners("warning").on("warning", (warning) => assert.equal(warning.code, "LOST"));
const tasks = 2000, use = (name) => conch.lock(name, { ttlMs: 60_000 }, (lock) => lock.check());

// The steps are those of the Python script.
const held = await times(tasks, (i) => conch.lock("node/" + i, { ttlMs: 60_000 }));
const last = held.sort((a, b) => a.token - b.token).pop();
cli("locks", "break", last.name, "--token", last.token, "--reason", "test");
await until(() => last.signal.aborted);
assert.equal(last.signal.reason.code, "CLAIM_BROKEN");

const waiters = [times(300, (i) => use(held[i].name)), times(tasks >> 2, () => use(held[0].name))];
await until(async () => (await shown(held[299].name)).waiterCount);
await use("node/free");
await Promise.all([...waiters, ...held.map((lock) => lock.release())]);
`

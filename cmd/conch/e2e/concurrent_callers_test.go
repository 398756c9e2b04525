//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// pythonPrelude begins each Python script of this file. cli runs conch, and blocks the event loop meanwhile.
const pythonPrelude = `
import asyncio, conch, json, os, resource, subprocess, sys, threading, time, warnings
from concurrent.futures import ThreadPoolExecutor

def cli(*args):
    return subprocess.run([os.environ["CONCH"], *map(str, args)], check=True, capture_output=True).stdout

def shown(name):
    try:
        return conch.Client()._once("ShowLock", {"name": name}, 60)["lock"]
    except conch.ConchError as e:
        assert e.code == "LOCK_NOT_FOUND", e
        return {}

def free(name):
    other = conch.lock(name)
    try:
        return other.acquire(blocking=False)
    finally:
        other.release()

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
import { cli, openClient, shown, times, until } from "./test/helpers.mjs";
`

// runPython runs a script with the Python client of the repository.
func runPython(t *testing.T, c *cluster.Cluster, script string) {
	t.Helper()
	run(t, filepath.Join(repository, "clients", "python"), scriptEnv(c), "python3", "-B", "-c", pythonPrelude+script)
}

// runNode runs a script with the Node client of the repository.
func runNode(t *testing.T, c *cluster.Cluster, script string) {
	t.Helper()
	run(t, filepath.Join(repository, "clients", "node"), scriptEnv(c), "node", "--input-type=module", "-e", nodePrelude+script)
}

func scriptEnv(c *cluster.Cluster) []string {
	return []string{"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH=" + binary}
}

// TestCallersInOneProcess checks that the threads and tasks of a Python or Node program do not harm each other's locks.
func TestCallersInOneProcess(t *testing.T) {
	t.Parallel()
	c := start(t)
	client := dial(t, c)
	waitFor(t, "the newest feature level", func() bool {
		status, err := client.Status(t.Context())
		return err == nil && status.Level >= 5
	})
	t.Run("python threads", func(t *testing.T) { runPython(t, c, pythonThreads) })
	t.Run("python tasks", func(t *testing.T) { runPython(t, c, pythonTasks) })
	t.Run("python nested", func(t *testing.T) { runPython(t, c, pythonNested) })
	t.Run("python crowded", func(t *testing.T) { runPython(t, c, pythonCrowded) })
	t.Run("python rejected probe", func(t *testing.T) { runPython(t, c, pythonRejectedProbe) })
	for name, play := range map[string]func(*testing.T){
		"python": func(t *testing.T) { runPython(t, c, pythonCancelledAtGrant) },
		"node":   func(t *testing.T) { runNode(t, c, nodeCancelledAtGrant) },
	} {
		t.Run(name+" cancelled at the grant", func(t *testing.T) {
			play(t)
			ctx := within(t, time.Minute)
			session, err := client.NewSession(ctx)
			must(t, err)
			lock, err := session.Lock(ctx, "granted/"+name)
			must(t, err)
			if p := lock.Predecessor(); p.Reason != "evidence" {
				t.Errorf("the predecessor is %+v, want the holder whose lock was broken", p)
			}
		})
	}
}

const pythonThreads = `
lock, (a, b, c) = conch.lock("threads"), (ThreadPoolExecutor(1) for _ in range(3))
on = lambda thread, call, *args: thread.submit(call, *args).result()

# A second release, and a release after a failed attempt, leave the next holder alone.
on(a, lock.acquire), on(a, lock.release), on(b, lock.acquire), on(a, lock.release)
assert not on(c, lock.acquire, False)
on(c, lock.release)
on(b, lock.check), lock.check()
assert not free("threads")
raises("NOT_HOLDER", lambda: on(a, lock.check))
raises("NOT_HOLDER", lambda: on(a, lock.put, "threads", "by a former holder"))
on(b, lock.release)

# After a with statement or a failed attempt, a thread can release for a thread that has ended.
def acquire_in_a_thread():
    with ThreadPoolExecutor(1) as thread:
        on(thread, lock.acquire)
with lock:
    pass
acquire_in_a_thread()
lock.release()
acquire_in_a_thread()
assert not on(c, lock.acquire, False)
on(c, lock.release)
assert free("threads")

# One thread releases for another, again and again, and two threads do it for each other.
lock = conch.lock("threads")
for taker, giver in (a, c), (b, c), (a, c), (a, c):
    assert on(taker, lock.acquire, False)
    on(giver, lock.release)
    assert free("threads")
with lock:
    on(c, lock.release)
    lock.check()
lock = conch.lock("threads")
for taker, giver in (a, b), (b, a), (a, b):
    assert on(taker, lock.acquire, False)
    on(giver, lock.release)
    assert free("threads")

# A release from outside tells a with statement to stop, and frees the lock only after its end.
def released_from_outside():
    with lock:
        on(c, lock.release)
        raises("NOT_HOLDER", lock.check)
        assert not free("threads")

raises("NOT_HOLDER", released_from_outside)
assert free("threads")
with lock:
    lock.release()
    assert free("threads")

# A token says which acquisition a release means. Without one, a release that is ignored gives a warning.
lock = conch.lock("threads")
on(a, lock.acquire)
stale = lock.token
on(a, lock.release), on(b, lock.acquire)
with warnings.catch_warnings(record=True) as caught:
    warnings.simplefilter("always")
    on(a, lock.release)
assert len(caught) == 1 and "release(token=" in str(caught[0].message), caught
on(b, lambda: lock.release(token=stale))
assert not free("threads")
on(a, lambda: lock.release(token=lock.token))
assert free("threads")

# In an executor with several threads, one job releases for another, whichever threads they get.
pool, barrier = ThreadPoolExecutor(2), threading.Barrier(2)
def on_pool_thread(index, call):
    def job():
        barrier.wait()
        return threading.current_thread().name.endswith(f"_{index}") and call()
    return any([future.result() for future in [pool.submit(job), pool.submit(job)]])
for taker, giver in (0, 0), (1, 0), (1, 1), (0, 1), (1, 0):
    assert on_pool_thread(taker, lambda: lock.acquire(False))
    on_pool_thread(giver, lock.release)
    assert free("threads"), (taker, giver)

# A job's second release still leaves the next holder alone.
def release_twice():
    lock.acquire(), lock.release(), on(pool, lock.acquire), lock.release()
on(pool, release_twice)
assert not free("threads")
on(pool, lock.release)
assert free("threads")

# The end of the interpreter hands over no lock whose body still runs.
subprocess.run([sys.executable, "-B", "-c", """
import atexit, conch, threading
lock, inside = conch.lock("exit", ttl=600), threading.Event()
def work():
    with lock:
        inside.set(), threading.Event().wait()
atexit.register(lock.release)
threading.Thread(target=work, daemon=True).start()
inside.wait()
"""], check=True)
assert not free("exit")
`

const pythonTasks = `
async def main():
    client = conch.AsyncClient()
    lock = client.lock("tasks")

    async def hold(held, done):
        await asyncio.wait_for(lock.acquire(), 60)
        held.set()
        await done.wait()
        lock.check()
        await asyncio.shield(lock.release())

    # A task's second release does nothing, also if wait_for runs each call in a task of its own.
    held, done = asyncio.Event(), asyncio.Event()
    await asyncio.wait_for(lock.acquire(), 60)
    second = asyncio.create_task(hold(held, done))
    await asyncio.wait_for(lock.release(), 60)
    await held.wait()
    await asyncio.wait_for(lock.release(), 60)
    assert not free("tasks")
    done.set()
    await second
    assert free("tasks")

    # Cancelled waits and watches leave no thread and no waiter, with one lock object or with many.
    async def wait(other):
        try:
            await other.acquire()
        finally:
            await other.release()

    async with lock:
        threads = threading.active_count()
        waits = [wait(lock) for _ in range(30)] + [wait(client.lock("tasks")) for _ in range(30)]
        watches = [client.watch("tasks") for _ in range(10)]
        await asyncio.gather(*(w.__anext__() for w in watches))
        tasks = [asyncio.ensure_future(w) for w in (*waits, *(w.__anext__() for w in watches))]
        await until(lambda: shown("tasks").get("waiterCount") == 30)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await until(lambda: threading.active_count() <= threads and not shown("tasks").get("waiterCount"))

asyncio.run(main())
`

const pythonNested = `
# A nested lock passes a claim that waits for the enclosing lock.
with conch.lock("nested/a"):
    both = subprocess.Popen([os.environ["CONCH"], "lock", "nested/a", "--and", "nested/b", "--quiet", "--", "true"])
    asyncio.run(until(lambda: shown("nested/a").get("waiterCount")))
    with conch.lock("nested/b"):
        pass
    raises("DEADLOCK", conch.lock("nested/a").acquire)
    assert not conch.lock("nested/a").acquire(timeout=0.05) and not free("nested/a")
assert both.wait() == 0

# Another task is not nested, although it inherits the context.
async def main():
    async def child():
        async with conch.lock("nested/a"):
            pass

    async with conch.lock("nested/a"):
        task = asyncio.create_task(child())
        await until(lambda: task.done() or shown("nested/a").get("waiterCount"))
    await task

asyncio.run(main())
`

const pythonCrowded = `
async def main():
    client = conch.AsyncClient()
    polls, held = client._client._runtime.waiters, client.lock("crowded/python")

    # While all long polls are taken, a free lock is granted and a limited wait ends.
    polls.free = 0
    assert await held.acquire()
    assert not await client.lock(held.name).acquire(timeout=0.05)
    assert not await asyncio.get_running_loop().run_in_executor(None, client._client.lock(held.name).acquire, True, 0.05)

    # A new waiter gets the next long poll, ahead of a job that would never end.
    polls.submit(threading.Event().wait)
    queued = polls.queued()
    waiter = asyncio.create_task(client.lock(held.name).acquire())
    await until(lambda: polls.queued() > queued)
    polls.free = 1
    polls.submit(lambda: None)
    await until(lambda: shown(held.name).get("waiterCount"))
    await held.release()
    assert await waiter

asyncio.run(main())
`

// pythonRejectedProbe rejects all probes, as a node does beyond the allowance for probes.
const pythonRejectedProbe = `
conch._PROBE = 0.6  # longer than any pause after a failure
client, probes = conch.Client(), []
ask = client._ask

def reject(endpoint, method, *rest):
    if method != "ShowSession":
        return ask(endpoint, method, *rest)
    probes.append((endpoint, conch._now()))
    raise conch.ConchError("OVERLOADED", "rate limit")

client._ask = reject
with client.lock("probe/python", ttl=60):
    asyncio.run(until(lambda: len(probes) >= 2))
(first, earlier), (second, later) = probes[:2]
assert first == second and later - earlier >= conch._PROBE, probes
`

const pythonCancelledAtGrant = `
async def main():
    first = conch.lock("granted/python")
    first.acquire()
    waiter = asyncio.create_task(conch.AsyncClient().lock(first.name).acquire())
    await until(lambda: shown(first.name).get("waiterCount"))
    cli("locks", "break", first.name, "--token", first.token, "--reason", "evidence")
    waiter.cancel()
    await asyncio.wait([waiter])
    assert waiter.cancelled()
    await until(lambda: not shown(first.name).get("holders"))

asyncio.run(main())
`

const nodeCancelledAtGrant = `
const first = await conch.lock("granted/node"), stop = new AbortController();
const waiter = conch.lock(first.name, { signal: stop.signal });
await until(async () => (await shown(first.name)).waiterCount);
cli("locks", "break", first.name, "--token", first.token, "--reason", "evidence");
stop.abort();
await assert.rejects(waiter, { name: "AbortError" });
`

// TestManyCallers checks that one client serves more tasks than the process may open files.
func TestManyCallers(t *testing.T) {
	tier.Require(t, tier.Full, "takes thousands of locks")
	t.Parallel()
	c := start(t)
	t.Run("python", func(t *testing.T) { runPython(t, c, pythonMany) })
	t.Run("node", func(t *testing.T) {
		run(t, filepath.Join(repository, "clients", "node"), scriptEnv(c),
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

    # All hold a lock at the same time. The last holder has no long poll, and hears of a break all the same.
    held = [client.lock(f"python/{i}", ttl=60) for i in range(tasks)]
    assert all(await asyncio.gather(*(lock.acquire() for lock in held)))
    last = max(held, key=lambda lock: lock.token)
    cli("locks", "break", last.name, "--token", last.token, "--reason", "test")
    await until(lambda: not last.locked())
    raises("CLAIM_BROKEN", last.check)
    held.remove(last)

    # Waiters for many locks, and many waiters for one lock, do not keep a free lock from its caller.
    waiters = asyncio.gather(*(use(lock.name) for lock in held[:300]), *(use(held[0].name) for _ in range(tasks // 4)))
    await until(lambda: shown(held[299].name).get("waiterCount"))
    await use("python/free")
    await asyncio.gather(waiters, *(lock.release() for lock in held))

asyncio.run(main(2000))
`

const nodeMany = `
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

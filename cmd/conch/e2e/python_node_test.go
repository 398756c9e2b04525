//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPythonLockIsExclusiveAmongThreadsAndNotInheritedByFork checks that threads exclude each other with a lock, that the lock object is
// reusable, and that a child process does not hold its parent's lock.
func TestPythonLockIsExclusiveAmongThreadsAndNotInheritedByFork(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	programs.Require(t, "python3")
	t.Parallel()
	mustRunProgram(t, t.TempDir(), []string{
		"CONCH_ENDPOINTS=" + strings.Join(startCluster(t).Endpoints(), ","), "PYTHONDONTWRITEBYTECODE=1", "CONCH=" + binary,
		"CONCH_TIMEOUT=3m",
		"PYTHONPATH=" + filepath.Join(absolutePath(t, repository), "clients", "python"),
	}, "python3", "-X", "dev", "-W", "error", "-c", `
import conch, os, pickle, subprocess, sys, threading, time, warnings
warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)  # the README announces it
lock, inside = conch.lock("shared", ttl=600), []

def work():
    for _ in range(3):
        with lock:
            inside.append(1)
            lock.check()
            assert len(inside) == 1, "two threads hold it"
            inside.pop()

threads = [threading.Thread(target=work) for _ in range(3)]
for t in threads: t.start()
for t in threads: t.join()
assert not lock.locked() and lock.acquire()
child = os.fork()
if child == 0:
    try:
        lock.check()
    except conch.Lost:
        os._exit(0 if lock.remaining() == 0 and not lock.acquire(blocking=False) else 2)
    os._exit(1)
assert os.waitpid(child, 0)[1] == 0, "the child believes that it holds the lock, or got it"
lock.check()
assert not conch.lock("shared", ttl=600).acquire(blocking=False)
lock.release()
with conch.lock("shared", wait=0, ttl=600) as again:
    if os.fork() == 0:
        sys.exit(0)
    os.wait()
    again.check()

# A web framework begins a with statement in one thread of its pool, and ends it in another.
def dependency():
    with lock:
        yield

steps = dependency()
next(steps)
other = threading.Thread(target=next, args=(steps, None))
other.start()
other.join()
assert not lock.locked(), "it is held after its with statement"
assert pickle.loads(pickle.dumps(conch.Lost("CLAIM_BROKEN", "why"))).code == "CLAIM_BROKEN"

# One that was lost can be taken again without a release, and the file system has names that are no text.
assert lock.acquire(timeout=None)
subprocess.run([os.environ["CONCH"], "locks", "break", "shared", "--token", str(lock.token), "--reason", "test"], check=True, stdout=subprocess.DEVNULL)
while lock.locked():
    time.sleep(0.01)
assert lock.acquire(timeout=float("inf")) and lock.locked()
lock.release()
for name in "", os.fsdecode(b"\xff"):
    try:
        assert not conch.lock(name).acquire()
    except conch.ConchError as e:
        assert e.code == "INVALID_ARGUMENT"

client = conch.Client()
values, leaders = client.watch("a.b/c"), client.watch_leader("e/1")
assert next(values) is None and next(leaders) is None
with conch.elect("e/1", "here", ttl=600) as leader:
    assert next(leaders) == "here"
    leader.put("a.b/c", "1", temporary=True)
    assert next(values) == "1"
assert next(values) is None and next(leaders) is None
`)
}

// TestPythonLockIsExclusiveAmongAsyncioTasksAndWaitIsCancellable checks that asyncio tasks exclude each other with a reusable lock, and
// that a task that is cancelled while it waits never acquires the lock.
func TestPythonLockIsExclusiveAmongAsyncioTasksAndWaitIsCancellable(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	programs.Require(t, "python3")
	t.Parallel()
	mustRunProgram(t, t.TempDir(), []string{
		"CONCH_ENDPOINTS=" + strings.Join(startCluster(t).Endpoints(), ","), "PYTHONDONTWRITEBYTECODE=1",
		"PYTHONPATH=" + filepath.Join(absolutePath(t, repository), "clients", "python"),
	}, "python3", "-c", `
import asyncio, conch, contextlib
lock, inside = conch.lock("tasks", ttl=600), []

async def work():
    async with lock:
        inside.append(1)
        lock.check()
        await asyncio.sleep(0.01)
        assert len(inside) == 1, "two tasks hold it"
        inside.pop()

async def main():
    await asyncio.gather(*(work() for _ in range(10)))
    async with contextlib.AsyncExitStack() as stack:
        entered = await asyncio.create_task(stack.enter_async_context(conch.AsyncClient().lock("stack", ttl=600)))
    assert not entered.locked(), "it is held after its with statement, which another task began"
    async with lock:
        for other in lock, conch.lock("tasks", ttl=600):
            waiting = asyncio.create_task(other.__aenter__())
            await asyncio.sleep(0.1)
            waiting.cancel()
            (end,) = await asyncio.gather(waiting, return_exceptions=True)
            assert isinstance(end, asyncio.CancelledError), end
        lock.check()
    async with conch.lock("tasks", wait=150, ttl=600) as last:
        last.check()
    client = conch.AsyncClient()
    again = client.lock("tasks", ttl=600)
    values, leaders = client.watch("a.b/c"), client.watch_leader("e/1")
    assert await anext(values) is None and await anext(leaders) is None
    assert await again.acquire() and again.locked()
    assert not await client.lock("tasks", ttl=600).acquire(blocking=False)
    await again.put("a.b/c", "1", temporary=True)
    assert await anext(values) == "1" == await client.get("a.b/c")
    async with client.elect("e/1", "here", ttl=600):
        assert await anext(leaders) == "here"
    await again.release()
    assert await anext(values) is None and await anext(leaders) is None and not again.locked()
    waiting = asyncio.create_task(anext(values))
    await asyncio.sleep(0.1)
    waiting.cancel()

asyncio.run(main())
`)
}

func absolutePath(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

// mustRunProgram runs a command that has to succeed. The test is skipped if the program is not installed.
func mustRunProgram(t *testing.T, dir string, env []string, command ...string) {
	t.Helper()
	requireCommand(t, command)
	cmd := exec.CommandContext(timeoutContext(t, time.Minute), command[0], command[1:]...)
	cmd.WaitDelay = time.Minute // A child process may keep the output open after a timeout.
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s failed: %v\n%s", strings.Join(command[:min(3, len(command))], " "), err, out)
	}
}

//go:build unix

package e2e

import (
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestClientOptions checks what clients/cases.txt cannot say, because it is specific to Python or Node.
func TestClientOptions(t *testing.T) {
	t.Parallel()
	c := start(t)
	t.Run("python options", func(t *testing.T) { runPython(t, c, pythonOptions) })
	t.Run("python jobs", func(t *testing.T) { runPython(t, c, pythonJobs) })
}

// TestClientsWithOldNodes checks that the clients use what the oldest release with JSON in text form has, and name what it lacks.
func TestClientsWithOldNodes(t *testing.T) {
	tier.Require(t, tier.Full, "builds a release")
	t.Parallel()
	c := prepare(t)
	for _, n := range c.Nodes() {
		n.Binary = released.All[1].NeedProgram(t)
	}
	startAll(t, c)
	t.Run("python", func(t *testing.T) { runPython(t, c, pythonOldNodes) })
	t.Run("node", func(t *testing.T) { runNode(t, c, nodeOldNodes) })
}

const pythonOldNodes = `
with conch.lock("python/outer", and_=["python/other"], lock_delay=600, at_most=600) as outer, conch.lock("python/inner", capacity=2):
    raises("NOT_ENABLED", lambda: outer.set_value("value"))
    raises("NOT_ENABLED", lambda: conch.resize("python/inner", 3))
assert free("python/outer")
with conch.elect("python/primary", "value", lock_delay=600) as leader:
    assert leader.term == 1
raises("NOT_ENABLED", conch.lock("python/outer", or_=["python/other"]).acquire)
assert [conch.once("python/job", lambda *_: None, every=366 * 86400).ran for _ in range(2)] == [True, False]
`

const nodeOldNodes = `
await conch.lock("node/outer", { and: ["node/other"], lockDelayMs: 600_000, atMostMs: 600_000 }, async (outer) => {
  await assert.rejects(outer.setValue("value"), { code: "NOT_ENABLED" });
  await assert.rejects(conch.resize("node/inner", 3), { code: "NOT_ENABLED" });
});
await conch.lock("node/outer", { waitMs: 0 }, () => {});
assert.equal(await conch.elect("node/primary", { value: "value", lockDelayMs: 600_000 }, (leader) => leader.term), 1);
await assert.rejects(conch.lock("node/outer", { or: ["node/other"] }), { code: "NOT_ENABLED" });
for (const ran of [true, false]) assert.equal((await conch.once("node/job", { everyMs: 366 * 86_400_000 }, () => {})).ran, ran);
`

const pythonOptions = `
import ssl

for options in {"permits": 1}, {"capacity": 0}, {"capacity": 2, "shared": True}, {"at_most": -1}, {"lock_delay": float("nan")}, {"and_": ["python"]}:
    raises("INVALID_ARGUMENT", lambda: conch.lock("python", **options).acquire())

# The user's labels displace the default ones at the limit.
labels = {f"label{i}": "x" for i in range(15)}
with conch.lock("python", labels=labels) as lock:
    got = shown("python")["holders"][0]["labels"]
    assert len(got) == 16 and labels.items() <= got.items(), got
    raises("INVALID_ARGUMENT", lambda: lock.transfer("1"))

# A node that ignores a hold limit grants no lock.
client = conch.Client()
ask = client._ask
without_limit = lambda body: {k: without_limit(v) if k == "acquire" else v for k, v in body.items() if k != "atMostMs"}
client._ask = lambda endpoint, method, body, *rest: ask(endpoint, method, body and without_limit(body), *rest)
raises("NOT_ENABLED", client.lock("python", at_most=60).acquire)
assert free("python")

# The long poll of a holder leaves the idle connection to the release.
client, connect, connecting = conch.Client(), conch._connect, []
conch._connect = lambda *args: connecting.append(threading.current_thread()) or connect(*args)
with client.lock("python", ttl=600) as lock:
    asyncio.run(until(lambda: lock._hold._ear._connection))
    connecting.clear()
assert threading.current_thread() not in connecting

# A transfer ends a with statement like a release.
async def main():
    client = conch.AsyncClient()
    successor = client.elect("python", "next", labels={"zone": "b"})
    async with client.elect("python", at_most=600) as leader:
        elected = asyncio.ensure_future(successor.acquire())
        while not (candidates := await leader.candidates()):
            await asyncio.sleep(0.02)
        assert candidates[0].labels["zone"] == "b"
        await leader.set_value("drained")
        await leader.transfer(candidates[0])
    assert await elected and successor.term == leader.term + 1
    assert (successor.predecessor.token, successor.predecessor.value) == (leader.token, "drained")

asyncio.run(main())

# The client turns off the strict checks of certificates, which are on by default from Python 3.13.
def strict_context(cadata):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context

ssl.create_default_context, os.environ["CONCH_CACERT"] = strict_context, os.devnull
context = conch.Client()._secure()
assert not context.verify_flags & ssl.VERIFY_X509_STRICT and context.check_hostname and context.verify_mode == ssl.CERT_REQUIRED
`

const pythonJobs = `
year = 366 * 86400
record = lambda name: json.loads(conch.get("once/" + name))

# A call is skipped at once while the job runs. With retry, a failed job runs again.
def flaky(lock, run):
    with ThreadPoolExecutor(1) as thread:
        other = thread.submit(conch.once, lock.name, lambda *_: None, every=year).result()
    assert not other and other.run.exit is None
    if run.attempt == 1:
        raise OSError("first attempt")
    return "value"

result = conch.once("python/flaky", flaky, every=year, retry=True)
assert result and (result.value, result.run.attempt, result.run.exit) == ("value", 2, 0), result

# Fields of newer writers survive, also if they are written while the job runs.
def extend(lock, run):
    extended = {**record(lock.name), "future": [1]}
    extended["runs"][0]["future"] = 2
    cli("kv", "put", "once/" + lock.name, json.dumps(extended))

assert conch.once("python/extended", extend, every=year)
got = record("python/extended")
assert (got["future"], got["runs"][0]["future"], got["runs"][0]["exit"]) == ([1], 2, 0), got

# A pause that starts during a run stays, and ends the retries. Later calls are skipped, also while the lock is held.
def pause(lock, run):
    cli("once", "pause", lock.name)
    raise conch.ConchError("FAILED", "before the pause")

raises("FAILED", lambda: conch.once("python/paused", pause, every=year, retry=True))
with conch.lock("python/paused"):
    assert conch.once("python/paused", print, every=year, retry=True).paused
cli("once", "resume", "python/paused")
assert conch.once("python/paused", lambda lock, run: run.attempt, every=year, retry=True).value == 2

# A job that is removed while it runs stays removed. One that loses its lock has no result.
assert conch.once("python/removed", lambda lock, run: cli("once", "rm", lock.name), every=year)
assert conch.get("once/python/removed") is None

def lose(lock, run):
    cli("locks", "break", lock.name, "--token", lock.token, "--reason", "test")
    asyncio.run(until(lambda: not lock.locked()))

raises("CLAIM_BROKEN", lambda: conch.once("python/lost", lose, every=year))
assert record("python/lost")["runs"][0]["exit"] is None

# A cancelled job counts as failed, is not retried, and frees its lock.
async def main():
    started = asyncio.Event()

    async def job(lock, run):
        started.set()
        await asyncio.Event().wait()

    task = asyncio.ensure_future(conch.AsyncClient().once("python/cancelled", job, every=year, retry=True))
    await started.wait()
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled() and record("python/cancelled")["runs"][0]["exit"] == 130 and free("python/cancelled")

asyncio.run(main())
for options in {"every": 0.5}, {"every": 60, "at": "24:00"}:
    raises("INVALID_ARGUMENT", lambda: conch.once("python/invalid", print, **options))

# A job whose body would not run does not use up its period.
for job in lambda: None, lambda lock, run: (yield):
    try:
        conch.once("python/invalid", job, every=year)
    except TypeError:
        assert conch.get("once/python/invalid") is None
    else:
        raise AssertionError("no TypeError")

# The record names the host, also if the user's labels leave no space for the default labels.
for i, labels in enumerate([{f"k{i}": "v" for i in range(16)}, {f"k{i}": "v" * 254 for i in range(4)}]):
    assert conch.once(f"python/labelled{i}", lambda *_: None, every=year, labels=labels).run.host == os.uname().nodename

# A result that cannot be recorded is reported, and the caller still gets the job's value.
import logging
logged = []
logging.getLogger("conch").addFilter(lambda entry: logged.append(entry.getMessage()))
result = conch.once("python/overwritten", lambda lock, run: cli("kv", "put", "once/" + lock.name, "text") and "value", every=year)
assert (result.value, result.record_error.code) == ("value", "INVALID_ARGUMENT"), result
assert len(logged) == 1 and "could not be recorded" in logged[0], logged
`

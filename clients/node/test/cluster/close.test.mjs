import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import * as conch from "../../conch.mjs";
import { cli, shown, until } from "../helpers.mjs";

const isFree = (name) => conch.lock(name, { waitMs: 0 }, () => true).catch(() => false);

test("close releases locks, and ends waits, watches and later calls", async () => {
  const client = new conch.Client();
  const blocker = await conch.lock("close/waited");
  const held = await client.lock("close/held", { lockDelayMs: 600_000, ttlMs: 600_000 });
  const watch = client.watch("close/key");
  await watch.next();
  const closed = (call) => assert.rejects(call, { name: "ConchError", code: "CLOSED" });
  const pending = [closed(client.lock(blocker.name)), closed(watch.next())];
  await until(async () => (await shown(blocker.name)).waiterCount);

  await client.close();
  await Promise.all(pending);
  assert.throws(() => held.check(), { name: "Lost", code: "CLOSED" });
  assert(await isFree(held.name));
  assert(!(await shown(blocker.name)).waiterCount);
  await closed(client.lock("close/later"));
  await closed(client.get("close/key"));
  await closed(client.once("close/job", { everyMs: 1000 }, assert.fail));
  await Promise.all([client.close(), held.release(), blocker.release()]);
});

test("close does not release a lock while its function runs, and may be called from that function", async () => {
  const client = new conch.Client();
  const running = client.lock("close/running", { ttlMs: 600_000 }, async (lock) => {
    await client.close();
    assert(lock.signal.aborted && !(await isFree(lock.name)));
  });
  await assert.rejects(running, { name: "Lost", code: "CLOSED" });
  assert(await isFree("close/running"));
});

test("lead campaigns again after a loss, which the logger is told of", async () => {
  const records = [];
  const logger = { info: (message) => records.push(`info ${message}`), warn: (message) => records.push(`warn ${message}`) };
  const terms = [];
  await new conch.Client(undefined, { logger }).lead("close/leader", async (leader, signal) => {
    terms.push(leader.term);
    if (terms.length > 1) return;
    cli("sessions", "end", leader.session, "--reason", "test");
    await once(signal, "abort");
    signal.throwIfAborted();
  });
  assert.deepEqual(terms, [1, 2]);
  assert.match(records.join("\n"), /^warn conch: lost leadership close\/leader: .*operator.*test.*\ninfo .*campaigning again$/m);
});

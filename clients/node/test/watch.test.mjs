import assert from "node:assert";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Client } from "../conch.mjs";
import { startFakeNode } from "./fake-node.mjs";
import { captureWarnings, times, until } from "./helpers.mjs";

const next = async (watch) => (await watch.next()).value;
const changes = (...revisions) => ({ events: revisions.map((modRevision) => ({ kv: { value: `v${modRevision}`, modRevision } })) });
const newValue = () => ({ kvs: [{ value: "new", modRevision: 9 }], revision: 9 });

/** Returns a node with a watch that has yielded its first value. */
async function startWatch(t, handlers) {
  const node = await startFakeNode(t);
  const watch = new Client(node.endpoint).watch("key");
  t.after(() => watch.return());
  assert.equal(await next(watch), "value");
  Object.assign(node.handlers, handlers);
  return { node, watch };
}

test("a watch resumes after its last revision, on a new connection and after lagging", async (t) => {
  const { node, watch } = await startWatch(t, {
    watch({ fromRevision }, { id, push, socket }) {
      push({ id, watch: { started: true, revision: 50 } });
      push({ id, watch: changes(fromRevision) });
      if (fromRevision === 2) socket.end();
      if (fromRevision === 3) push({ id, watch: { revision: 6 } });
      if (fromRevision === 3) push({ id, error: { code: "LAGGING", message: "too slow" } });
    },
  });
  assert.deepEqual(await times(3, () => next(watch)), ["v2", "v3", "v7"]);
  await watch.return();
  await until(() => node.sent("cancelWatch").length);
});

test("a watch takes a long backlog in parts", async (t) => {
  const { node, watch } = await startWatch(t, {
    watch: ({ fromRevision }) => changes(...Array.from({ length: 1000 }, (_, i) => fromRevision + i)),
  });
  assert.deepEqual(await times(2000, () => next(watch)), Array.from({ length: 2000 }, (_, i) => `v${i + 2}`));
  assert.deepEqual(node.sent("watch").map(({ fromRevision }) => fromRevision), [2, 1002]);
});

test("a watch continues with the current value after a compaction or a restore, and warns", async (t) => {
  const warnings = captureWarnings(t);
  const compacted = await startWatch(t, { range: newValue, watch: () => ({ code: "COMPACTED", message: "compacted" }) });
  assert.equal(await next(compacted.watch), "new");
  const restored = await startWatch(t, { range: newValue, hello: () => ({ life: 2n ** 63n }), watch: () => restored.node.cut() });
  assert.equal(await next(restored.watch), "new");
  assert.deepEqual(warnings(), [
    'watch "key": compacted (COMPACTED); skipping any missed values',
    'watch "key": the cluster was restored or rebuilt (COMPACTED); skipping any missed values',
  ]);
});

test("a watch reports a rejected credential by default, and resumes", async (t) => {
  const warnings = captureWarnings(t);
  const rejected = { code: "UNAUTHENTICATED", message: "expired" };
  const { watch } = await startWatch(t, { watch: () => (warnings().length ? changes(2) : rejected) });
  assert.equal(await next(watch), "v2");
  assert.deepEqual(warnings(), ['watch "key": expired (UNAUTHENTICATED); retrying until the credential is accepted']);
});

test("a watch that its caller has dropped is cancelled", async (t) => {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc");
  const node = await startFakeNode(t, { watch: () => changes(2) });
  const readAndDrop = async (watch) => [await next(watch), await next(watch)];
  assert.deepEqual(await readAndDrop(new Client(node.endpoint).watch("key")), ["value", "v2"]);
  await until(() => collectGarbage() ?? node.sent("cancelWatch").length);
});

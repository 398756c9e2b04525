// A claim, a job's result and an error go into logs and messages.
import { conch } from "./_client.mjs";

await conch.lock("serialization/a", async (lock) => {
  const { name, names, token } = structuredClone({ ...lock, release: undefined });
  console.log(name, names, token === lock.token, JSON.parse(JSON.stringify(lock)).name);
  const error = await conch.lock(lock.name, { waitMs: 0 }).catch((thrown) => thrown);
  const { code, details } = JSON.parse(JSON.stringify(error));
  console.log(code, details.holder_labels.pid === String(process.pid));
});
const job = () => conch.once("serialization/job", { everyMs: 366 * 24 * 3600_000 }, (_, run) => run.attempt);
for (const { ran, value, run } of [await job(), await job()]) console.log(ran, value, run.begin instanceof Date);

// A wrapper passes on options that its caller may have left out.
import { conch, state } from "./_client.mjs";

function withLock(name, work, { waitMs, ttlMs, signal } = {}) {
  return conch.lock(`wrapper/${name}`, { waitMs, ttlMs, signal }, work);
}

function acquire(name, options) {
  return conch.lock(`wrapper/${name}`, options);
}

console.log(await withLock("a", (lock) => state(lock.name)));
console.log(await withLock("a", () => Promise.reject(new Error("the work failed"))).catch((error) => error.message));
const lock = await acquire("a");
console.log(await withLock("a", () => "ran", { waitMs: 0 }).catch((error) => `${error.name} ${error.code}`));
await lock.release();
console.log(await state("wrapper/a"));

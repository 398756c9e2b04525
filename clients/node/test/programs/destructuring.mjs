// Functions are taken from their objects, and called alone.
import { conch, state } from "./_client.mjs";

const { lock, elect } = new conch.Client();
const { token, name, signal, release } = await lock("destructuring/a");
console.log(typeof token, name, signal.aborted, await state(name));
await Promise.resolve().finally(release);
console.log(signal.aborted, await state(name));
console.log(await elect.call(null, "destructuring/b", ({ term }) => term));

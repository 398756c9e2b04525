// A unit test replaces the timers with fakes that never fire, as Sinon does, and closes its client.
const { join } = require("node:path");
const timers = require("node:timers/promises");

timers.setTimeout = timers.setImmediate = () => new Promise(() => {});
globalThis.setTimeout = globalThis.setImmediate = () => ({ unref() {}, refresh() {} });

const client = new (require(join(process.env.CONCH_CLIENT_DIR, "conch.cjs")).Client)();
client
  .lock("fake-timers", () => console.log("locked"))
  .then(() => client.close())
  .then(() => console.log("closed"));

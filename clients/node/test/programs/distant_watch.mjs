// A watch far from the cluster yields each value of a burst, although it needs 6 s to read them.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { conch } from "./_client.mjs";

const roundTripMs = 150;
const last = 40;
const [host, port] = process.env.CONCH_ENDPOINTS.split(":");
const link = createServer((near) => {
  const far = connect(Number(port), host).on("error", () => near.destroy());
  near.on("error", () => far.destroy()).pipe(far);
  far.on("data", (data) => setTimeout(() => near.write(data), roundTripMs));
});
await once(link.listen(0, "127.0.0.1"), "listening");

const values = [];
await conch.lock("distant/lock", async (lock) => {
  const writeBurst = async () => {
    for (let value = 1; value <= last; value++) await lock.put("distant/key", String(value));
  };
  for await (const value of new conch.Client(`127.0.0.1:${link.address().port}`).watch("distant/key")) {
    if (value === undefined) writeBurst();
    else values.push(value);
    if (value === String(last)) break;
  }
});
console.log(values.length === last ? "every value" : "some values");
process.exit(0);

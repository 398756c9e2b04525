// Runs lock cycles for the benchmark: cycles.mjs STYLE ENDPOINTS LIBRARY. driver.go describes its input and output.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [style, endpoints, path] = process.argv.slice(2);
const library = createRequire(import.meta.url)(path);

/** Returns a function that acquires and releases the lock with a given name. */
function connect() {
  if (style === "node") {
    const conch = new library.Client(endpoints);
    return (name) => conch.lock(name, () => {});
  }
  const [leader] = endpoints.split(",");
  const ca = process.env.CONCH_CACERT;
  // gRPC sends the host as the TLS server name, and Node rejects an IP address there.
  const secureHost = `https://${leader.replace("127.0.0.1", "localhost")}`;
  const options = ca ? { hosts: secureHost, credentials: { rootCertificate: readFileSync(ca) } } : { hosts: leader };
  const etcd = new library.Etcd3(options);
  return (name) => etcd.lock(name).do(() => {});
}

const cycle = connect();
for await (const line of createInterface(process.stdin)) {
  const [callers, seconds] = line.split(" ").map(Number);
  const began = performance.now();
  let cycles = 0;
  const runCaller = async (_, caller) => {
    while (performance.now() < began + 1000 * seconds) {
      await cycle(`${process.pid}/${caller}`);
      cycles++;
    }
  };
  await Promise.all(Array.from({ length: callers }, runCaller));
  console.log(cycles, (performance.now() - began) / 1000);
}

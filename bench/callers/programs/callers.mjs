// Runs calls with the client whose path is the last argument. callers.go describes its input and output.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

const conch = await import(process.argv.at(-1));
const capacity = 10;
const ca = readFileSync(process.env.CONCH_CACERT, "utf8");

async function call(client, id, operation, name) {
  if (operation === "watch") {
    for await (const value of client.watch(name)) if (value) console.log(id, "ready");
    return;
  }
  await client.lock(name, operation === "permit" ? { capacity } : {}, (lock) => {
    console.log(id, "ready");
    return once(lock.signal, "abort");
  });
}

const clients = {};
for await (const line of createInterface(process.stdin)) {
  const [id, client, operation, name] = line.split(" ");
  // Clients with equal settings would share a connection. sessionIdContext makes them differ, and has no other effect on a TLS client.
  clients[client] ??= new conch.Client(undefined, { tls: { ca, sessionIdContext: client } });
  call(clients[client], id, operation, name).catch((error) => console.log(id, "ended", error.message));
}
process.exit();

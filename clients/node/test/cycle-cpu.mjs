// Prints the CPU time of one acquire and release, in milliseconds. Its arguments are the file of a client, and the number of cycles.

import { pathToFileURL } from "node:url";

const [file, cycles] = process.argv.slice(2);
const { Client } = await import(pathToFileURL(file));
const client = new Client();

async function run(count) {
  for (let i = 0; i < count; i++) await client.lock("cycle", () => {});
}

await run(200); // for the JIT compiler
const before = process.cpuUsage();
await run(Number(cycles));
const { user, system } = process.cpuUsage(before);
console.log(String((user + system) / 1000 / Number(cycles)));

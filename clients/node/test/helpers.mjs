// What the tests of the client share.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { ConnectionSearch } from "../src/connection-search.mjs";
import { Core } from "../src/core.mjs";
import { take } from "../src/take.mjs";
import { Transport } from "../src/transport.mjs";

// A busy machine must not look like a node that hangs, so these timeouts replace the client's own, and no search starts.
const responseTimeoutMs = 60_000;
const { attempt } = Transport.prototype;
ConnectionSearch.prototype.activate = () => {};
Transport.prototype.timeoutMs = () => responseTimeoutMs;
Transport.prototype.attempt = function (method, body, _, options) {
  return attempt.call(this, method, body, responseTimeoutMs, options);
};

/** A response that opens a session, and grants a claim. */
export const granted = { session: "1", token: "1", revision: "1" };

/** Waits until a condition is true. */
export async function until(condition) {
  while (!(await condition())) await sleep(20);
}

/** Runs n calls at the same time. */
export const times = (n, call) => Promise.all(Array.from({ length: n }, (_, i) => call(i)));

/** Runs the conch command that the variable CONCH names. */
export const cli = (...args) => execFileSync(process.env.CONCH, args.map(String));

/** Returns a lock as the cluster shows it. */
export const shown = async (name) => (await new Core().transport.attempt("ShowLock", { name }, responseTimeoutMs)).lock;

/** Returns a client whose private parts the test can reach. */
export function openClient(endpoints, options) {
  const core = new Core(endpoints, options);
  return {
    core,
    lock: (name, ...rest) => take(core, "locks", name, rest),
    elect: (name, ...rest) => take(core, "elections", name, rest),
  };
}

/**
 * Starts a server in place of a node, until the end of the test. respond gets the method, or the path of a GET, and the body.
 * It returns the response, which is an error if it has a code. For undefined, the request stays open.
 */
export async function startFakeNode(t, respond) {
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => "");
    const method = request.method === "GET" ? request.url : request.url.split("/").at(-1);
    const message = await respond(method, body && JSON.parse(body), response);
    if (message) response.writeHead(message.code ? 409 : 200).end(JSON.stringify(message));
  });
  const node = { endpoint: "", connections: 0 };
  server.keepAliveTimeout = 0;
  server.on("connection", () => node.connections++);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  node.endpoint = `127.0.0.1:${server.address().port}`;
  return node;
}

/** Expects warnings until the end of a test, and returns a function that lists their messages. */
export function captureWarnings(t) {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  return () => mock.calls.map((call) => call.arguments[0]);
}

// A warning that no test expects is a failure, such as that of too many listeners.
process.on("warning", (warning) => {
  if (warning.name !== "ExperimentalWarning") throw warning;
});

// Plays the client's part in clients/cases.txt, whose header has the rules.

import { createInterface } from "node:readline";
import * as conch from "./conch.mjs";

// Some cases let a job fail. Any other warning goes to standard error, where the suite accepts only losses.
process.removeAllListeners("warning").on("warning", (warning) => {
  if (!warning.message.endsWith("the job fails; this attempt has failed")) console.error(warning.message);
});

/** @type {Record<string, { held: conch.Claim, release: (value?: unknown) => void }>} */
const claims = {};
/** @type {Record<string, string[]>} By watch: whether it is connected, and then its values. */
const seen = {};
/** @type {Record<string, string>} By claim: the message of its last error. */
const errors = {};

/** @param {string} claim @param {unknown} answer */
const say = (claim, answer) => console.log(`${claim} ${answer}`);

/** @param {any} request */
async function hold({ claim, do: kind, name, ...options }) {
  const take = /** @type {typeof conch.lock} */ (kind === "lock" ? conch.lock : conch.elect);
  await take(name, options, async (held) => {
    say(claim, `granted ${held.token}`);
    await new Promise((release) => (claims[claim] = { held, release }));
  });
  return "released";
}

/** @param {any} request */
async function follow({ claim, key, name }) {
  const client = new conch.Client(), report = (seen[claim] = ["connected"]);
  const options = { onConnection: (/** @type {boolean} */ connected) => (report[0] = connected ? "connected" : "disconnected") };
  say(claim, "started");
  for await (const value of key ? client.watch(key, options) : client.watchLeader(name, options)) if (value) report.push(value);
}

/** @param {any} request */
async function once({ name, ttlMs, everyMs, cron, timeZone, graceMs, retry, attempts, fail }) {
  const failure = new Error("the job fails");
  try {
    const options = { ttlMs, everyMs, cron, timeZone, graceMs, retry, attempts };
    const { ran } = await conch.once(name, options, (lock) => (fail ? Promise.reject(failure) : lock.check()));
    return ran ? "ran" : "skipped";
  } catch (e) {
    if (e !== failure) throw e;
    return "failed";
  }
}

/** @param {any} request */
async function transfer({ claim, value }) {
  const { held } = claims[claim];
  await held.transfer((await held.candidates()).find((c) => c.value === value) ?? held.session);
  return "done";
}

/** @param {conch.Claim} held */
const describePredecessor = ({ predecessor }) => (predecessor ? `${predecessor.ended}:${predecessor.value}` : "none");

/** @type {Record<string, (q: any) => unknown>} */
const actions = {
  ready: () => "ready",
  lock: hold,
  elect: hold,
  once,
  transfer,
  resize: ({ name, capacity }) => conch.resize(name, capacity).then(() => "done"),
  names: ({ claim }) => claims[claim].held.names.join(" "),
  predecessor: ({ claim }) => describePredecessor(claims[claim].held),
  setValue: ({ claim, value }) => claims[claim].held.setValue(value).then(() => "done"),
  watch: follow,
  observe: follow,
  seen: ({ claim }) => seen[claim].join(" "),
  get: async ({ key }) => (await conch.get(key)) ?? "none",
  put: ({ claim, key, value, temporary }) => claims[claim].held.put(key, value, { temporary }).then(() => "done"),
  remaining: ({ claim }) => Math.ceil(claims[claim].held.remainingMs()),
  check: ({ claim }) => claims[claim].held.check() ?? "held",
  reason: ({ claim }) => claims[claim].held.signal.reason?.message ?? "held",
  rejection: ({ claim }) => errors[claim],
  release: ({ claim }) => claims[claim].release(), // hold answers
};

/** @param {any} request */
async function serve(request) {
  try {
    const answer = await actions[request.do](request);
    if (answer !== undefined) say(request.claim, answer);
  } catch (e) {
    if (!(e instanceof conch.ConchError)) throw e;
    errors[request.claim] = e.message;
    say(request.claim, `${e.name} ${e.code}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) serve(JSON.parse(line));
process.exit(); // claims that a failed case has left end with their TTL

// A client of the run, with clients/node/conch.mjs: three tasks in one process. client.py says what its messages mean.

import { setTimeout as sleep } from "node:timers/promises";
import * as conch from "../../clients/node/conch.mjs";

const spec = JSON.parse(process.env.CONCH_CHAOS_CLIENT);
const who = { Client: spec.Name };
const ttlMs = spec.TTL / 1e6, paceMs = 30, maxStopMs = 300, promisedStopNs = 5e9;
const ended = { CLAIM_BROKEN: "broken", CLAIM_TRANSFERRED: "transferred", CLAIM_CANCELLED: "released" };

// What is protected, and for how long it is held at most, as in client.py.
const things = [
  ...[0, 1, 2, 3].map((i) => ({ name: `slow/${i}`, most: 1000 })),
  { name: "hot/0", most: paceMs }, { name: "hot/1", most: paceMs }, { name: "boss", most: paceMs, elect: true },
  { name: "brittle", most: 1000 }, { name: "contested", most: 1000, elect: true },
];

/** Reads the clock of the run: that of hrtime does not count the time in which the machine was suspended. */
const now = () => Number(process.hrtime.bigint()) + spec.Suspended;
const say = (message) => process.stdout.write(JSON.stringify(message) + "\n");
const oneOf = (list) => list[Math.floor(Math.random() * list.length)];

/** Records the request that the client abandons when it retries with a new session. The cluster may have granted it. */
function recordRepeat(message) {
  const thing = things.find(({ name }) => message.includes(`requesting "${name}" again`));
  if (!thing) return;
  say({ Begin: { ...who, Kind: thing.elect ? "campaign" : "acquire", Claim: [{ Name: thing.name }], Invoke: now() } });
  say({ Count: "requests that the client for Node repeated with a new session" });
}

const client = new conch.Client(undefined, { logger: { info: recordRepeat, warn() {} } });
let uses = 0;

/** One use of a lock or an election, from the request to the end. */
class Use {
  id = ++uses;
  thing = oneOf(things);
  safe = 0; // until when the client has said that it holds the lock
  promised = 0; // until when no other holder may start if the lock is lost
  operation = { ...who, Kind: this.thing.elect ? "campaign" : "acquire", Claim: [{ Name: this.thing.name }], Invoke: now() };

  async run() {
    say({ Begin: this.operation, ID: this.id });
    const take = this.thing.elect ? client.elect : client.lock;
    const options = { ttlMs, ...oneOf([{}, {}, { waitMs: 0 }, { waitMs: Math.random() * 1000 }, { signal: AbortSignal.timeout(Math.floor(Math.random() * 1000)) }]) };
    try {
      if (Math.random() < 0.5) {
        await take(this.thing.name, options, (claim) => this.hold(claim));
      } else {
        const claim = await take(this.thing.name, options);
        await this.hold(claim);
        await claim.release();
      }
    } catch (e) {
      if (e instanceof conch.NotGranted) {
        Object.assign(this.operation, { Return: now(), Outcome: "refused", Code: e.code, Token: e.details.token });
        say({ End: this.operation, ID: this.id });
      } else if (e instanceof conch.Lost && this.safe) {
        this.lost(e);
      } else if (e instanceof conch.ConchError || e.name === "TimeoutError") {
        say({ Count: "errors of the client for Node, and waits that it gave up" });
      } else {
        throw e;
      }
    }
  }

  async hold(claim) {
    const at = now();
    Object.assign(this.operation, { Return: at, Until: at, Outcome: "done", Session: Number(claim.session), Token: claim.token });
    say({ End: this.operation, ID: this.id });
    say({ Write: this.thing.name, Token: claim.token });
    const end = performance.now() + Math.random() * this.thing.most;
    while (this.believes(claim) && performance.now() < end) await sleep(paceMs / 3);
    if (!this.believes(claim)) {
      await sleep(Math.random() * maxStopMs);
      say({ Until: Math.min(now(), this.promised), ID: this.id });
      return;
    }
    const given = now();
    say({ Until: Math.min(given, this.safe), ID: this.id });
    say({ Session: { ...this.session(), Closed: given } });
  }

  believes(claim) {
    const at = now(), left = claim.remainingMs();
    if (left > 0) {
      this.safe = at + Math.floor(left * 1e6);
      this.promised = Math.max(this.safe, at + promisedStopNs);
      say({ Until: this.safe, ID: this.id });
    }
    return left > 0;
  }

  session() {
    return { ...who, ID: this.operation.Session, TTL: spec.TTL, Safe: this.safe };
  }

  lost(e) {
    const { Token, Session } = this.operation;
    if (ended[e.code]) {
      say({ Notice: { ...who, Session, Name: this.thing.name, Token, Ended: ended[e.code], At: now() } });
    } else {
      say({ Session: this.session() });
      say({ Lost: { ...who, Session, TTL: spec.TTL, At: Math.min(now(), this.safe), Reason: e.message } });
    }
    say({ Write: this.thing.name, Token }); // like a process that was paused and does not know
  }
}

for (let i = 0; i < 3; i++) {
  (async () => {
    for (;;) {
      await new Use().run();
      await sleep(Math.random() * paceMs);
    }
  })();
}

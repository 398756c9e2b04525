// Takes, extends and gives back a lock of a library for each line of standard input, and answers yes or no.
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";

const s = JSON.parse(process.argv[3]);
const millis = s.Seconds * 1000;
const login = { username: s.User || undefined, password: s.Password || undefined };
const addresses = s.Addresses.map((a) => ({ host: a.split(":")[0], port: Number(a.split(":")[1]) }));

async function ioredis() {
  const { Redis } = await import("ioredis");
  const where = addresses.length > 1 ? { sentinels: addresses, name: "locks" } : addresses[0];
  return new Redis({ ...where, ...login }).on("error", () => {}); // its commands fail, too
}

async function ofRedisSemaphore(make) {
  const options = { lockTimeout: millis, acquireAttemptsLimit: 1, refreshInterval: 0 };
  const lock = make(await import("redis-semaphore"), await ioredis(), options);
  return { take: () => lock.tryAcquire(), extend: () => lock._refresh(), give: () => lock.release().then(() => true) };
}

const libraries = {
  async redlock() {
    const { default: Redlock } = await import("redlock");
    const redlock = new Redlock([await ioredis()], { retryCount: 0 });
    let lock, failure;
    redlock.on("clientError", (e) => (failure = e));
    return {
      async take() {
        failure = undefined;
        lock = await redlock.lock(s.Name, millis).catch(() => undefined);
        if (!lock && failure) throw failure;
        return lock;
      },
      extend: async () => (lock = await lock.extend(millis)),
      give: () => lock.unlock().then(() => true),
    };
  },
  mutex: () => ofRedisSemaphore(({ Mutex }, client, options) => new Mutex(client, s.Name, options)),
  semaphore: () => ofRedisSemaphore(({ Semaphore }, client, options) => new Semaphore(client, s.Name, 1, options)),
  async "node-redis"() {
    const { createClient } = await import("redis");
    const client = await createClient({ socket: addresses[0], database: 3, ...login }).connect();
    const me = randomUUID();
    const ifMine = async (step) => {
      await client.watch(s.Name);
      return (await client.get(s.Name)) === me && (await step(client.multi()).exec())[0];
    };
    return {
      take: () => client.set(s.Name, me, { condition: "NX", expiration: { type: "PX", value: millis } }),
      extend: () => ifMine((m) => m.pExpire(s.Name, millis)),
      give: () => ifMine((m) => m.del(s.Name)),
    };
  },
};

const steps = await libraries[process.argv[2]]();
for await (const line of createInterface({ input: process.stdin })) {
  console.log(await steps[line]().then((done) => (done ? "yes" : "no"), (e) => `failed: ${JSON.stringify(String(e))}`));
}
process.exit(0);

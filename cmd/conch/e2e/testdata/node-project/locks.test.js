// Uses the installed package under Jest, which runs tests in a realm of their own.

const { afterAll, expect, test } = require("@jest/globals");
const conch = require("conch-client");

const client = new conch.Client(process.env.CONCH_ENDPOINTS.split(","));
const timeoutMs = 60_000;

afterAll(() => client.close());

test(
  "a lock excludes other callers",
  async () => {
    await client.lock("jest", { labels: { suite: "jest" }, signal: new AbortController().signal }, async (lock) => {
      await lock.put("jest/key", "value");
      await expect(conch.lock("jest", { waitMs: 0 })).rejects.toBeInstanceOf(conch.NotGranted);
    });
    expect(await client.get("jest/key")).toBe("value");
  },
  timeoutMs,
);

test(
  "close ends what a test has left",
  async () => {
    const other = new conch.Client();
    await other.elect("jest/leader", { value: "here" });
    const leaders = client.watchLeader("jest/leader");
    expect((await leaders.next()).value).toBe("here");
    await other.close();
    expect((await leaders.next()).value).toBeUndefined();
  },
  timeoutMs,
);

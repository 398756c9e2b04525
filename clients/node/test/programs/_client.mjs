// The client under test, and what the programs need to show their outcomes.

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

export const clientUrl = pathToFileURL(join(process.env.CONCH_CLIENT_DIR, "conch.mjs")).href;
export const conch = await import(clientUrl);

/** Returns "free" or "held". */
export async function state(name) {
  try {
    return await conch.lock(name, { waitMs: 0 }, () => "free");
  } catch (error) {
    if (!(error instanceof conch.NotGranted)) throw error;
    return "held";
  }
}

/** Returns the number of requests that wait for a lock. */
export async function waiters(name) {
  const response = await fetch(`http://${process.env.CONCH_ENDPOINTS}/locks/${encodeURIComponent(name)}`);
  return (await response.json()).lock?.waiters?.length ?? 0;
}

/** Waits until a condition is true. */
export async function until(condition) {
  while (!(await condition())) await sleep(20);
}

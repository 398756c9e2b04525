// Tells the log that a candidate waits, and for whom.

/** @import { Hold } from "./hold.mjs" */

/** Logs the standby with the leader's host. That takes a request, so it needs somebody who reads the log. @param {Hold} hold */
export async function logStandby({ core, name, decided }) {
  if (!core.logsInformation) return;
  const stop = new AbortController();
  decided.then(() => stop.abort());
  // The candidate may lack the permission to observe its election.
  const { election } = await core.request("showElection", { name }, stop.signal).catch(() => ({}));
  if (stop.signal.aborted) return;
  const host = election?.leader?.labels?.host;
  core.log("info", `election ${JSON.stringify(name)}: standby${host ? `; the leader is on ${host}` : ""}`);
}

// The error about a function of lead that goes on after its loss. The engine prints it if the event loop cannot.

export const ignoredLossIntervalMs = 30_000;

/** @param {string} name @param {string} loss Why the leadership has ended. */
export function describeIgnoredLoss(name, loss) {
  const problem = `the leader's function has not returned after its loss (${loss}), so this replica is not a standby`;
  return `election ${JSON.stringify(name)}: ${problem}; restart the process if it hangs`;
}

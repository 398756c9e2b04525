// Reads pages of the audit log, newest first. The Audit method only reads forward, so a page is located by bisecting revisions.

/** @import { AuditResponse } from './types.js' */

export const pageRows = 100;
/** How many events one request reads while bisecting, and while scanning. */
const probeEvents = 3 * pageRows, scanEvents = 1000;

/**
 * Returns the newest events before a position, newest first: one page, and one more event if there is an older page.
 * @param {(request: object) => Promise<AuditResponse>} read calls Audit with the filters
 * @param {{ revision: string, number: string }} [before] undefined for the newest page
 */
export async function readPageBefore(read, before) {
  /** @param {object} request */
  const readOlder = async (request) => {
    const { events: all = [], more, next, revision } = await read(request);
    const events = all.filter((e) => !before || BigInt(e.number) < BigInt(before.number));
    return { events, next, revision, complete: !more || events.length < all.length };
  };
  // The page begins at or after revision low, and before revision high.
  let batch = await readOlder({ limit: probeEvents }), from = 0n, low = 0n, high = BigInt(before?.revision ?? batch.revision) + 1n;
  while (!batch.complete || batch.events.length <= pageRows && from !== low) {
    if (batch.complete) high = from;
    else low = BigInt(batch.events.at(-1 - pageRows)?.revision ?? from);
    if (high - low <= 1n) break;
    from = (low + high) / 2n;
    batch = await readOlder({ fromRevision: String(from), limit: probeEvents });
  }
  // Many events can share one revision. They have to be scanned.
  if (high - low <= 1n && from !== low) batch = await readOlder({ fromRevision: String(low), limit: scanEvents });
  let events = batch.events;
  while (!batch.complete) {
    batch = await readOlder({ after: batch.next, limit: scanEvents });
    events = [...events.slice(-1 - pageRows), ...batch.events];
  }
  return events.slice(-1 - pageRows).toReversed();
}

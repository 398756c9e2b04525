// The tenures of a lock or an election, as LockHistory and ElectionHistory of the contract have them.

/** @import { Tenure } from './types.js' */
import { call } from './call.js';

/** @param {Tenure} t */
export const from = (t) => Number(t.fromUnixMs ?? 0);
/** @param {Tenure} t @param {number} now */
export const to = (t, now) => Number(t.toUnixMs ?? 0) || now;
/** The reason that the cell records for a preemption, which the API reports as a transfer; see internal/termreason. */
const preemptionReason = 'preempted by a candidate of higher priority';
/** How a tenure ended, in the words of the command line. @param {Tenure} t */
export function ended(t) {
  if (t.ended === 'END_TRANSFERRED' && t.reason === preemptionReason && !operator(t)) return 'preempted';
  return (t.ended ?? '').replace('END_', '').toLowerCase() || 'held';
}
/** The class of such a word. @param {string} how */
export const colour = (how) => (how === 'held' ? '' : how === 'expired' ? 'amber' : ['broken', 'ended'].includes(how) ? 'red' : 'quiet');
/** Who ended a tenure: the authenticated identity, and the name that its client reported. @param {Tenure} t */
export const operator = (t) => [...new Set([t.byIdentity, t.by])].filter(Boolean).join(' as ');

/** Asks whether a tenure has ended in the given way. @param {string} method @param {string} name @param {string | undefined} token @param {string} how */
export const wasEndedBy = async (method, name, token, how) => /** @type {Tenure[]} */ ((await call(method, { name, limit: 40 })).tenures ?? [])
  .some((t) => t.token === token && ended(t) === how);

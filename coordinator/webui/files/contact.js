// When the client of a session was last heard, and whether it is disconnected. The session of a dead machine stays connected for a whole
// TTL, so the page never calls a client alive.

/** @import { Column, Contact, Queue, View } from './types.js' */
import { count, lasting } from './words.js';

/** Says for how long a client has been disconnected, or returns ''. @param {View} v @param {Contact} c */
export const disconnectedFor = (v, { disconnected }) => (disconnected ? `disconnected for ${lasting(v.now - disconnected)}` : '');

/** @param {View} v @param {Contact} c */
export function lastHeard(v, c) {
  if (!c.heard) return '';
  const heard = `last heard ${lasting(v.now - c.heard)} ago`, state = disconnectedFor(v, c) || (c.ends ? `keep-alive overdue: ${heard}` : heard);
  return c.ends ? `${state}, expires in ${lasting(c.ends - v.now)}` : state;
}

/** Says in a sentence how many waiters or candidates are passed over, or returns ''. @param {Queue} q @param {string} noun */
export const passedOver = ({ aside }, noun) => (aside ? ` ${count(aside)} disconnected ${noun}${aside === 1 ? ' is' : 's are'} passed over.` : '');

/** @param {Contact} c */
export const contactColour = (c) => (c.ends || c.disconnected ? 'amber' : 'quiet');

/** @type {(v: View) => Column<Contact>} */
export const contactColumn = (v) => ({ head: 'Keep-alive', class: 'full wrap', mark: contactColour, show: (c) => lastHeard(v, c) });

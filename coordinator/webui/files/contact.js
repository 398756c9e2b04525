// When the client of a session was last heard. A dead client keeps its session for a whole TTL, so the page never calls a client alive.

/** @import { Column, Contact, View } from './types.js' */
import { lasting } from './words.js';

/** @param {View} v @param {Contact} c */
export function lastHeard(v, { heard, ends }) {
  if (!heard) return '';
  const text = `last heard ${lasting(v.now - heard)} ago`;
  return ends ? `keep-alive overdue: ${text}, expires in ${lasting(ends - v.now)}` : text;
}

/** @param {Contact} c */
export const contactColour = (c) => (c.ends ? 'amber' : 'quiet');

/** @type {(v: View) => Column<Contact>} */
export const contactColumn = (v) => ({ head: 'Keep-alive', class: 'full wrap', mark: contactColour, show: (c) => lastHeard(v, c) });

// The transfer of an election's leadership to a candidate that the user chooses.

/** @import { Action, Candidate, Election, Question, View } from './types.js' */
import { call } from './actions.js';
import { html, nothing } from './html.js';
import { electionLink } from './links.js';
import { conch } from './shell.js';
import { count, host } from './words.js';

/** @typedef {Action & { does: 'transfer' }} Transfer */

/** A transfer goes to a session, which then leads with its first candidacy. @param {Candidate[]} candidates */
const firstOfEachSession = (candidates) => candidates.filter((c, i) => candidates.findIndex((d) => d.session === c.session) === i);

/** @param {Transfer} a @param {View} v */
function choice(a, v) {
  const omitted = (a.election.waiting ?? 0) - a.candidates.length;
  const choose = (/** @type {Candidate} */ c) => {
    a.chosen = c;
    v.redraw();
  };
  return html`<div class="choice" role="radiogroup" aria-label="Next leader">${firstOfEachSession(a.candidates).map((c) => html`<label>
      <input type="radio" name="candidate" .checked=${c === a.chosen} @change=${() => choose(c)}>
      <span><b>${host(c.labels, c.session)}</b> <code>${c.value}</code><br>
        <span class="quiet">priority ${c.priority ?? 0}, session ${c.session}</span></span></label>`)}</div>
    ${omitted > 0 ? html`<p class="quiet">${count(omitted)} more in the queue of ${electionLink(a.election.name)}</p>` : nothing}`;
}

/**
 * Says how far the transfer has come, or returns '' if the election has moved on.
 * @param {Election} before the election when the dialog was opened
 * @param {Candidate} chosen
 * @param {View} v
 */
function progress({ name, labels, session }, chosen, { picture }) {
  const e = picture.election ?? picture.tables.elections?.rows.get(name), heir = host(chosen.labels, chosen.session);
  if (e?.session === chosen.session) return `Leadership of ${name} transferred to ${heir}.`;
  return e?.heir === chosen.session ? `${heir} becomes the leader when ${host(labels, session)} has stopped.` : '';
}

/** @param {Transfer} a @param {View} v @returns {Question} */
export function transferQuestion(a, v) {
  const { election: e, chosen } = a, who = host(e.labels, e.session), heir = host(chosen.labels, chosen.session);
  return {
    verb: 'Transfer leadership', title: html`Transfer the leadership of <span class="code">${e.name}</span>?`,
    facts: [
      ['Current leader', html`${who} <code>${e.value}</code>`], ['Next leader', choice(a, v)],
      ['Fencing token', html`<span class="code">${e.token}</span>. The leadership is transferred only if it still has this token.`],
    ],
    happens: [
      html`<b>${heir} becomes the leader</b>, with a higher fencing token${v.picture.cell?.awaitsStop ? `, when ${who} has stopped` : ''}.`,
      `${who} is notified that it is no longer the leader.`,
    ],
    shell: conch(v, 'elections transfer', e.name, `--token ${e.token} --to ${chosen.session} --reason "…"`),
    send: (reason, by) => call('Transfer', { name: e.name, token: e.token, to: chosen.session, reason, by }),
    done: (later) => progress(e, chosen, later),
    stale: 'The leadership was not transferred: the leader or the candidate has changed.',
  };
}

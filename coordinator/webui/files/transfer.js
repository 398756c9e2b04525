// The transfer of an election's leadership to a candidate that the user chooses.

/** @import { Action, Candidate, Election, Question, View } from './types.js' */
import { call } from './call.js';
import { contactColour, lastHeard } from './contact.js';
import { html, nothing } from './html.js';
import { electionLink } from './links.js';
import { conch, copyable, quoted } from './shell.js';
import { minHoldCommand, whenStopped } from './stopping.js';
import { wasEndedBy } from './tenures.js';
import { count, host, lasting } from './words.js';

/** @typedef {Action & { does: 'transfer' }} Transfer */

/** A transfer goes to a session, which then leads with its first candidacy. @param {Candidate[]} candidates */
const firstOfEachSession = (candidates) => candidates.filter((c, i) => candidates.findIndex((d) => d.session === c.session) === i);

/**
 * Opens the dialog. It offers only connected candidates, and never preselects one that is overdue.
 * @param {View} v @param {Election} election @param {Candidate[]} waiting
 */
export function askTransfer(v, election, waiting) {
  const candidates = waiting.filter((c) => !c.aside);
  v.ask({ does: 'transfer', election, candidates, chosen: candidates.find((c) => !c.ends) });
}

/** Returns what the view now says about a candidate, which may have disconnected or fallen silent since the dialog was opened. @param {Transfer} a @param {View} v @param {Candidate} c */
function latest({ election }, { picture: { tables } }, c) {
  return [...tables.queue?.rows.values() ?? tables.elections?.rows.get(election.name)?.next ?? []].find((d) => d.session === c.session) ?? c;
}

/** @param {View} v @param {string} name */
const latestElection = ({ picture }, name) => picture.election ?? picture.tables.elections?.rows.get(name);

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
        <span class="quiet">priority ${c.priority ?? 0}, session ${c.session}</span><br>
        <span class=${contactColour(latest(a, v, c))}>${lastHeard(v, latest(a, v, c))}</span></span></label>`)}</div>
    ${omitted > 0 ? html`<p class="quiet">${count(omitted)} more in the queue of ${electionLink(a.election.name)}</p>` : nothing}`;
}

/**
 * Says how far the transfer has come, or returns '' if the election has moved on.
 * @param {Election} before the election when the dialog was opened
 * @param {Candidate} chosen
 * @param {View} v
 */
function progress({ name, labels, session }, chosen, v) {
  const e = latestElection(v, name), heir = host(chosen.labels, chosen.session);
  if (e?.session === chosen.session) return `Leadership of ${name} transferred to ${heir}.`;
  if (e?.heir !== chosen.session) return '';
  const stopped = e.stopping && `${host(labels, session)} has stopped`, minHoldEnded = e.minimumFrom && 'the minimum hold time has ended';
  const conditions = [stopped, minHoldEnded].filter(Boolean).join(' and ');
  return conditions && `${heir} becomes the leader when ${conditions}.`;
}

/** Says when the next leader starts, and what becomes of a minimum hold time. @param {View} v @param {Election} e @param {string} subject */
function succession(v, e, subject) {
  const who = host(e.labels, e.session), minHold = (e.minUntil ?? 0) - v.now;
  const start = html`<b>${subject}</b>, with a higher fencing token, ${whenStopped(v, who, e)}.`;
  if (minHold <= 0) return [start];
  if (!v.picture.cell?.keepsMinHold) return [start, `The transfer ends the minimum hold time of ${who}, of which ${lasting(minHold)} remain.`];
  return [
    html`<b class="amber">The election has no leader for at least ${lasting(minHold)}</b>, because a transfer keeps the minimum hold time
      below feature level 8. To end that time after the transfer: ${copyable(v, minHoldCommand(v, false, e.name, e.token))}`,
    html`<b>${subject}</b> after that time, once ${who} has stopped.`,
  ];
}

/** @param {Transfer} a @param {View} v @param {boolean} isConfirmed @returns {Question} */
export function transferQuestion(a, v, isConfirmed) {
  const { election: e, chosen } = a, who = host(e.labels, e.session), heir = chosen ? host(chosen.labels, chosen.session) : 'The chosen candidate';
  const { aside: isDisconnected, ends, preemption, skipped } = chosen ? latest(a, v, chosen) : {}, isOverdue = !!ends && !isDisconnected;
  const current = latestElection(v, e.name), subject = skipped ? 'The next leader starts' : `${heir} becomes the leader`;
  return {
    verb: 'Transfer leadership', subject: e.name, title: html`Transfer the leadership of <span class="code">${e.name}</span>?`,
    forceLabel: isOverdue ? `Transfer to ${heir}, although its keep-alive is overdue` : undefined,
    obstacle: !chosen ? 'Choose the next leader.' : isDisconnected ? `${heir} is disconnected: choose another candidate.`
      : isOverdue && !isConfirmed ? `${heir} may be down: choose another candidate, or tick the box.` : '',
    facts: [
      ['Current leader', html`${who} <code>${e.value}</code>`], ['Next leader', choice(a, v)],
      ['Fencing token', html`<span class="code">${e.token}</span>. The leadership is transferred only if it still has this token.`],
    ],
    happens: [
      `${who} is notified that it is no longer the leader.`,
      ...succession(v, current?.session && current.token === e.token ? current : e, subject),
      ...(preemption ? [html`<b class="amber">The transfer will not last:</b> ${preemption}.`] : []),
      ...(isOverdue ? [html`<b class="amber">If ${heir} is down, nobody does the leader’s work until its session expires.</b>`] : []),
    ],
    shell: conch(v, 'elections transfer', e.name, `--token ${e.token} --to ${quoted(chosen?.session ?? 'SESSION')} --reason "…"`),
    send: (reason, by) => call('Transfer', { name: e.name, token: e.token, to: chosen?.session, reason, by }),
    done: (later) => (chosen ? progress(e, chosen, later) : ''),
    wasDone: () => wasEndedBy('ElectionHistory', e.name, e.token, 'transferred'),
    stale: 'The leadership was not transferred: the leader or the candidate has changed.',
  };
}

// What people do to what is another's. Each action is confirmed in a dialog that says what will happen. The
// node decides, and the page shows what it has decided.

/** @import { Action, Contact, Has, Holder, Question, Stopping, View } from './types.js' */
import { call, maxReasonBytes } from './call.js';
import { lastHeard } from './contact.js';
import { html, nothing } from './html.js';
import { otherLocks } from './links.js';
import { belongings } from './lists.js';
import { forgetOutcome, reportOutcome } from './outcome.js';
import { pauseQuestion } from './pause.js';
import { conch, copyable, quoted } from './shell.js';
import { awaitsConfirmation, minHoldCommand, whenStopped } from './stopping.js';
import { wasEndedBy } from './tenures.js';
import { transferQuestion } from './transfer.js';
import { command, count, host, lasting, moment } from './words.js';

/** @param {string} method @param {object} request @returns {Question['send']} */
const sender = (method, request) => (reason, by) => call(method, { ...request, reason, by });

/** @param {View} v @param {Contact} [row] the view's present row, because the dialog's own is as old as the dialog */
const keepAliveFact = (v, row) => (row?.heard ? [['Keep-alive', lastHeard(v, row)]] : []);

/** Warns of the writes of a former holder. @param {string} who @param {string} state */
const lateWrites = (who, state) => `If ${who} is ${state}, it may keep writing. Only a resource that checks the fencing token rejects those writes.`;

const minHoldEndsToo = 'The minimum hold time ends too, so the same work can start again.';

/** Returns the holders or the stopping holders that are on a host. @param {View} v @param {'holders' | 'stopping'} table @param {string} who */
const rowsOf = (v, table, who) => [...v.picture.tables[table]?.rows.values() ?? []].filter((h) => host(h.labels, h.session) === who);

/** Says who gets the lock after a break, as far as that is certain. @param {Holder} h @param {string} when @param {View} v */
function succession(h, when, v) {
  const { holders = 1, stopping, waiter } = v.picture.lock ?? {}, others = holders - 1, who = host(h.labels, h.session);
  const place = `The place of ${who} becomes free ${when}.`;
  if (others > 0) return html`<b>${count(others)} ${others === 1 ? 'other holder keeps' : 'other holders keep'} the lock.</b> ${place}`;
  if (stopping) return html`<b>${host(stopping.labels, stopping.session)} is still stopping.</b> ${place}`;
  const next = waiter ? host(waiter.labels, waiter.session) : 'The next client';
  if (waiter?.with && !waiter.any) return html`<b>${next} is next in the queue, but also needs ${otherLocks(waiter, false)}.</b> ${place}`;
  return html`<b>${next} acquires the lock ${when}</b>, with a higher fencing token.`;
}

/** Says that a holder has lost the lock, until its host acquires the lock again. @param {Holder} h @param {number} at @param {View} v */
function brokenMessage(h, at, v) {
  const who = host(h.labels, h.session), rest = /** @type {Holder[]} */ (rowsOf(v, 'holders', who)).filter((x) => x.token !== h.token);
  return rest.some((x) => x.since >= at) ? '' : `Lock broken: ${who} no longer holds it${rest.length ? ` with token ${h.token}` : ''}.`;
}

/** Returns the dialog that ends the wait for a stopping holder. @param {Action & { does: 'force' }} a @param {View} v @returns {Question} */
function forceQuestion({ kind, name, holder: h }, v) {
  const who = host(h.labels, h.session), delay = h.until - h.deadline, isLock = kind === 'lock';
  const { minimumFrom, delayToken } = v.picture[kind] ?? {}, endsMinHold = minimumFrom && delayToken === h.token;
  return {
    verb: 'Hand over now', subject: name, title: html`Hand over ${kind} <span class="code">${name}</span> now?`,
    facts: [['Stopping', who], ['Last heard', `${lasting(v.now - h.heard)} ago`], ['Fencing token', html`<span class="code">${h.token}</span>`]],
    happens: [
      html`<b>The ${kind} passes on ${delay > 0 ? `in ${lasting(delay)}` : 'immediately'}</b>, although ${who} has not confirmed its stop. Do this only if ${who} is down.`,
      ...(endsMinHold ? [minHoldEndsToo] : []),
      lateWrites(who, 'still running'),
    ],
    reasonNote: 'recorded in the audit log',
    shell: conch(v, isLock ? 'locks break' : 'elections resign', name, `--token ${h.token} --force --reason "…"`),
    send: isLock ? sender('BreakLock', { name, forceToken: h.token }) : sender('Resign', { name, token: h.token, force: true }),
    done(later) {
      const isAwaited = rowsOf(later, 'stopping', who).some((s) => s.token !== h.token || awaitsConfirmation(later, /** @type {Stopping} */ (s)));
      return isAwaited ? '' : `The ${kind} no longer waits for ${who} to confirm its stop.`;
    },
    stale: `The ${kind} has already stopped waiting for ${who}.`,
  };
}

/** Returns the dialog that ends a minimum hold time, or the wait after a restore. @param {Action & { does: 'shorten' }} a @param {View} v @returns {Question} */
function shortenQuestion({ kind, name, delay: { delayed = 0, delayToken: token, minimumFrom = 0, restored } }, v) {
  const wait = restored ? 'wait after the restore' : 'minimum hold time', isLock = kind === 'lock', rest = minimumFrom - v.now;
  const stopping = v.picture[kind]?.stopping;
  let when = rest > 0 ? `in ${lasting(rest)}, after its lock delay` : 'immediately';
  if (stopping) when = whenStopped(v, host(stopping.labels, stopping.session), { stopBy: stopping.until });
  return {
    verb: restored ? 'Hand over now' : isLock ? 'Break lock' : 'End the wait', subject: name, title: html`End the ${wait} of <span class="code">${name}</span>?`,
    facts: [['Remaining', lasting(delayed - v.now)], ['Fencing token', html`<span class="code">${token}</span>`]],
    happens: [
      html`<b>The ${kind} passes on ${when}.</b>`,
      restored ? lateWrites('a holder from before the restore', 'still running') : 'Work that the minimum hold time keeps from being repeated can start again.',
    ],
    reasonNote: 'recorded in the audit log',
    shell: conch(v, isLock ? 'locks break' : 'elections resign', name, `--token ${quoted(token ?? '')} ${restored ? '--force ' : ''}--reason "…"`),
    send: sender(isLock ? 'BreakLock' : 'Resign', { name, [restored ? 'forceToken' : 'token']: token }),
    done: () => `The ${wait} of token ${token} has been ended.`, stale: `The ${wait} has already ended.`,
  };
}

/** Returns the dialog that breaks a lock. @param {Action & { does: 'break' }} a @param {View} v @param {boolean} isForced @returns {Question} */
function breakQuestion({ name, holder: h }, v, isForced) {
  const who = host(h.labels, h.session), current = v.picture.tables.holders?.rows.get(h.token);
  const afterDelay = h.delay ? `in ${lasting(h.delay)}` : 'immediately';
  return {
    verb: 'Break lock', subject: name, title: html`Break lock <span class="code">${name}</span>?`,
    facts: [
      ['Holder', who + (command(h.labels) ? `, ${command(h.labels)}` : '')],
      ['Held for', `${lasting(v.now - h.since)}, since ${moment(h.since, v.now)}`],
      ...keepAliveFact(v, current),
      ['Fencing token', html`<span class="code">${h.token}</span>. The lock is broken only if it still has this token.`],
    ],
    happens: [
      html`<b>${who} loses the lock immediately.</b> A command that runs under conch lock receives SIGTERM, then SIGKILL after 5s by default.`,
      ...(h.with?.length ? [html`<b>${who} also loses ${otherLocks(h, false)}</b>, acquired together with this lock.`] : []),
      succession(h, isForced ? afterDelay : whenStopped(v, who, current ?? h), v),
      ...((h.minUntil ?? 0) > v.now ? [minHoldEndsToo] : []),
      lateWrites(who, isForced ? 'still running' : 'paused'),
    ],
    forceLabel: `${who} is down`,
    shell: conch(v, 'locks break', name, `--token ${h.token} ${isForced ? '--force ' : ''}--reason "…"`),
    send: sender('BreakLock', { name, [isForced ? 'forceToken' : 'token']: h.token }),
    done: (later) => brokenMessage(h, v.now, later),
    stale: `The lock was not broken: ${who} no longer holds it with this token.`,
    wasDone: () => wasEndedBy('LockHistory', name, h.token, 'broken'),
  };
}

/** How many minimum hold times the dialog of a session names. */
const maxMinHolds = 3;

/**
 * Says which minimum hold times outlast a session, and how to end them.
 * @param {View} v @param {Has[]} listed the claims that the view has @param {number} total the number of all claims
 */
function remainingMinHolds(v, listed, total) {
  const held = listed.filter((h) => (h.minUntil ?? 0) > v.now);
  const lines = held.slice(0, maxMinHolds).map(({ verb, name, token, minUntil = 0 }) => html`
    <b><span class="code">${name}</span> does not pass on for ${lasting(minUntil - v.now)}</b>, because its minimum hold time remains, so that
    no job runs twice. To end that time: ${copyable(v, minHoldCommand(v, verb === 'holds', name, token))}`);
  const others = 'Any minimum hold time of its other locks and elections remains. Their pages offer to end it.';
  return held.length > maxMinHolds || total > listed.length ? [...lines, others] : lines;
}

/** Returns the dialog that ends a session. @param {Action & { does: 'end' }} a @param {View} v @param {boolean} isForced @returns {Question} */
function endQuestion({ session }, v, isForced) {
  const { session: detail, tables } = v.picture, current = detail ?? tables.sessions?.rows.get(session.id);
  const s = current?.ttl ? current : session, who = host(s.labels, s.id);
  const listed = detail && tables.claims ? [...tables.claims.rows.values()] : s.has ?? [];
  const deadline = s.expires ?? (s.heard ?? v.now) + s.ttl;
  const minHolds = remainingMinHolds(v, listed, s.claims), earliest = minHolds.length ? ' at the earliest' : '';
  const handover = isForced ? lateWrites(who, 'still running')
    : `What it held passes on${earliest} when ${who} confirms its stop, or after ${lasting(deadline - v.now)} and any lock delay.`;
  return {
    verb: 'End session', subject: s.id, title: html`End session <span class="code">${s.id}</span>?`,
    facts: [
      ['Host', host(s.labels) || 'unknown'], ...keepAliveFact(v, current), ['Activity', s.claims || s.keys ? belongings(s, false) : 'none'],
    ],
    happens: [
      html`<b>The session loses its locks and leaderships.</b> Its queued requests are cancelled, and its keys are deleted.`,
      'The client is notified and receives your reason.',
      ...(s.claims ? [handover, ...minHolds] : []),
    ],
    forceLabel: s.claims ? `${who} is down` : undefined,
    shell: conch(v, 'sessions end', s.id, `${isForced ? '--force ' : ''}--reason "…"`),
    send: sender('EndSession', { session: s.id, force: isForced }),
    done: () => `Session ${s.id} ended.`,
    stale: 'The session has already ended.',
  };
}

/**
 * Returns the dialog of an action.
 * @param {Action} a @param {View} v @param {boolean} isForced the person has ticked the box of `forceLabel`
 * @returns {Question}
 */
function question(a, v, isForced) {
  switch (a.does) {
    case 'pause': return pauseQuestion(a, v);
    case 'ask': return a.question(v);
    case 'shorten': return shortenQuestion(a, v);
    case 'force': return forceQuestion(a, v);
    case 'transfer': return transferQuestion(a, v, isForced);
    case 'break': return breakQuestion(a, v, isForced);
    default: return endQuestion(a, v, isForced);
  }
}

/** Who acts, unless the node knows the person's identity. @param {View} v */
const by = ({ picture: { cell } }) => (cell?.who && cell.who !== 'anonymous' ? '' : `the web UI on ${cell?.node}`);

/** Codes that say that something has changed since the dialog was opened. */
const changed = ['TOKEN_MISMATCH', 'SESSION_NOT_FOUND', 'NOT_FOUND', 'NOT_LEADER'];

/** @typedef {Error & { code?: string }} Failure */

/**
 * Sends the request of a dialog. If an earlier request has had no answer, that request may be the change that makes this one fail.
 * @param {Question} q @param {string} reason @param {string} source @param {boolean} isRepeated
 */
function send(q, reason, source, isRepeated) {
  return q.send(reason, source).catch(async (/** @type {Failure} */ e) => {
    if (!isRepeated || !changed.includes(e.code ?? '') || !await q.wasDone?.()) throw e;
  });
}

/** @param {Question} q @param {Failure} failure */
function explainFailure(q, { code, message }) {
  const stale = changed.includes(code ?? ''), isUndecided = !code || code === 'UNKNOWN_OUTCOME';
  const unknown = `${code ? 'The result is unknown' : 'No response from the node'}. The action may have succeeded: check before you retry. (${message})`;
  return { stale: stale || (isUndecided && !!q.isUnrepeatable), isUndecided, error: stale ? q.stale : isUndecided ? unknown : message };
}

/** Who holds a lock now. @param {Action} a @param {View} v */
function instead(a, v) {
  const l = v.picture.lock;
  if (a.does !== 'break' || l?.name !== a.name) return '';
  const others = [...v.picture.tables.holders?.rows.values() ?? []].filter((h) => h.token !== a.holder.token);
  if (!others.length) return ' The lock has no holder now.';
  const more = others.length > 1 ? ` and ${count(others.length - 1)} more` : '';
  return ` ${host(others[0].labels, others[0].session)}${more} ${more ? 'hold' : 'holds'} it now, with token ${others[0].token}.`;
}

/** Says how much too long a reason is, or returns ''. The node counts bytes, and users count characters. @param {string} reason */
function excess(reason) {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(maxReasonBytes)), n = [...reason.slice(read)].length;
  return n ? `The reason is too long: remove ${count(n)} ${n === 1 ? 'character' : 'characters'}.` : '';
}

/** The dialog that is open. */
export class Dialog {
  /** @type {Action | undefined} */ action;
  error = '';
  stale = false;
  sending = false;
  isForced = false;
  /** A request of this dialog has had no answer, and may have taken effect. */
  isUndecided = false;

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.redraw = redraw;
  }

  get element() {
    return /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));
  }

  get field() {
    return /** @type {HTMLTextAreaElement} */ (this.element.querySelector('textarea'));
  }

  /** @param {Action} action */
  open(action) {
    Object.assign(this, { action, error: '', stale: false, sending: false, isForced: false, isUndecided: false });
    this.redraw();
    this.field.value = '';
    this.element.showModal();
    /** @type {HTMLElement | null} */ (this.element.querySelector('h1'))?.focus(); // and not a button, which Enter would press
  }

  close() {
    this.action = undefined;
    this.element.close();
  }

  /** Handles the close event. The browser queues that event, so the dialog may already be open for another action. */
  closed() {
    if (this.element.open) return;
    this.action = undefined;
    this.redraw();
  }

  toggleForce() {
    this.isForced = !this.isForced;
    this.redraw();
  }

  checkLength() {
    if (!this.stale) this.error = excess(this.field.value.trim());
    this.redraw();
  }

  /** @param {View} v */
  async act(v) {
    if (!this.action || this.sending || this.stale) return;
    const reason = this.field.value.trim(), q = question(this.action, v, this.isForced), action = this.action;
    const reasonError = reason || q.isReversible ? excess(reason) : 'Enter a reason.';
    this.error = q.obstacle || reasonError;
    if (!q.obstacle && reasonError) this.field.focus();
    if (!this.error) {
      this.sending = true;
      this.redraw();
      try {
        const result = await send(q, reason, by(v), this.isUndecided);
        if (this.action === action) this.close();
        if (q.done) reportOutcome(v.route, `${q.verb} (${q.subject}): the cluster has accepted the request.`, (later) => q.done?.(later, result) ?? '');
        else forgetOutcome();
      } catch (e) {
        const failure = explainFailure(q, /** @type {Failure} */ (e));
        if (this.action === action) Object.assign(this, failure, { sending: false, isUndecided: this.isUndecided || failure.isUndecided });
        else reportOutcome(v.route, `${q.verb} (${q.subject}): ${failure.error}`);
      }
    }
    this.redraw();
  }

  /** @param {View} v */
  view(v) {
    const q = this.action && question(this.action, v, this.isForced);
    return html`<dialog aria-labelledby="question" @close=${() => this.closed()}>${!q || !this.action ? nothing : html`
      <h1 id="question" tabindex="-1">${q.title}</h1>
      <dl>${q.facts.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
      <h2>What will happen</h2>
      <ol>${q.happens.map((line) => html`<li>${line}</li>`)}</ol>
      ${q.forceLabel ? html`<p class="act"><label><input type="checkbox" .checked=${this.isForced} @change=${() => this.toggleForce()}>
        ${q.forceLabel}</label></p>` : nothing}
      <h2><label for="why">Reason</label>
        <small>${q.reasonNote ?? `${q.isReversible ? 'optional,' : 'sent to the holder and'} recorded in the audit log`}</small></h2>`}
      <textarea id="why" rows="2" ?required=${!q?.isReversible} aria-describedby="refused" ?hidden=${!q} @input=${() => this.checkLength()}></textarea>
      <p id="refused" class="red" role="alert">${this.error}${this.stale && this.action ? instead(this.action, v) : ''}</p>
      <menu>
        <li><button class="button" @click=${() => this.element.close()}>${this.stale ? 'Close' : 'Cancel'}</button></li>
        <li ?hidden=${this.stale}><button class="button ${q?.isReversible ? 'primary' : 'bad'}" ?disabled=${this.sending}
          @click=${() => this.act(v)}>${q?.verb}</button></li>
      </menu>
      ${q ? html`<div class="shell"><h2>Equivalent command</h2>${copyable(v, q.shell)}</div>` : nothing}
    </dialog>`;
  }
}

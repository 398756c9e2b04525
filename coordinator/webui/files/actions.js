// What people do to what is another's. Each action is confirmed in a dialog that says what will happen. The
// node decides, and the page shows what it has decided.

/** @import { Action, Holder, Question, View } from './types.js' */
import { ask } from './ask.js';
import { html, nothing } from './html.js';
import { belongings } from './lists.js';
import { authorization } from './login.js';
import { pauseQuestion } from './pause.js';
import { conch, copyable } from './shell.js';
import { command, count, host, lasting, moment } from './words.js';

/**
 * Calls a method of the contract as the person at this tab.
 * @param {string} method
 * @param {object} request
 */
export const call = async (method, request) => ask(`conch.v1.Conch/${method}`, request, await authorization());

/** @param {string} method @param {object} request @returns {Question['send']} */
const sender = (method, request) => (reason, by) => call(method, { ...request, reason, by });

/** Warns of the writes of a former holder. @param {string} who @param {string} state */
const lateWrites = (who, state) => `If ${who} is ${state}, it may keep writing. Only a resource that checks the fencing token rejects those writes.`;

/** Returns how many milliseconds a holder can keep its place after a break. @param {Holder} h @param {View} v */
const longestStop = (h, v) => Math.max(0, Math.min(h.ttl, ...[h.ends, h.expires, h.until].map((t) => (t ?? Infinity) - v.now))) + (h.delay ?? 0);

/** Returns the dialog that ends the wait for a stopping holder. @param {Action & { does: 'force' }} a @param {View} v @returns {Question} */
function forceQuestion({ kind, name, holder: h }, v) {
  const who = host(h.labels, h.session), delay = h.until - h.deadline, isLock = kind === 'lock';
  return {
    verb: 'Hand over now', title: html`Hand over ${kind} <span class="code">${name}</span> now?`,
    facts: [['Stopping', who], ['Last heard', `${lasting(v.now - h.heard)} ago`], ['Fencing token', html`<span class="code">${h.token}</span>`]],
    happens: [
      html`<b>The ${kind} passes on ${delay > 0 ? `in ${lasting(delay)}` : 'immediately'}</b>, although ${who} has not confirmed its stop. Do this only if ${who} is down.`,
      lateWrites(who, 'still running'),
    ],
    reasonNote: 'recorded in the audit log',
    shell: conch(v, isLock ? 'locks break' : 'elections resign', name, `--token ${h.token} --force --reason "…"`),
    send: isLock ? sender('BreakLock', { name, forceToken: h.token }) : sender('Resign', { name, token: h.token, force: true }),
    done: `The ${kind} no longer waits for ${who}.`, stale: `The ${kind} has already stopped waiting for ${who}.`,
  };
}

/**
 * What is asked for an action. `who` may have changed until it is done, and `seen` says how that is noticed.
 * @param {Action} a @param {View} v @param {boolean} isForced the person has ticked the box of `forceLabel`
 * @returns {Question}
 */
function question(a, v, isForced) {
  const awaitsStop = !!v.picture.cell?.awaitsStop, waits = awaitsStop && !isForced, forceFlag = isForced ? '--force ' : '';
  if (a.does === 'pause') return pauseQuestion(a, v);
  if (a.does === 'ask') return a.question(v);
  if (a.does === 'force') return forceQuestion(a, v);
  if (a.does === 'break') {
    const h = a.holder, who = host(h.labels, h.session), when = waits ? `when ${who} confirms its stop, or within ${lasting(longestStop(h, v))}`
      : h.delay ? `in ${lasting(h.delay)}` : 'immediately';
    return {
      verb: 'Break lock', title: html`Break lock <span class="code">${a.name}</span>?`,
      facts: [
        ['Holder', who + (command(h.labels) ? `, ${command(h.labels)}` : '')], ['Held for', `${lasting(v.now - h.since)}, since ${moment(h.since, v.now)}`],
        ['Fencing token', html`<span class="code">${h.token}</span>. The lock is broken only if it still has this token.`],
      ],
      happens: [
        html`<b>${who} loses the lock immediately.</b> A command that runs under conch lock receives SIGTERM, then SIGKILL after 5s by default.`,
        ...(h.with?.length ? [html`<b>${who} also loses ${h.with.map((n, i) => html`${i ? ', ' : ''}<span class="code">${n}</span>`)}</b>, acquired together with this lock.`] : []),
        a.others ? html`<b>${count(a.others)} ${a.others === 1 ? 'other holder keeps' : 'other holders keep'} the lock.</b> The place of ${who} becomes free ${when}.`
          : html`<b>${a.next || 'The next client'} acquires the lock ${when}</b>, with a higher fencing token.`,
        lateWrites(who, waits ? 'paused' : 'still running'),
      ],
      forceLabel: awaitsStop ? `${who} is down` : undefined,
      shell: conch(v, 'locks break', a.name, `--token ${h.token} ${forceFlag}--reason "…"`),
      send: sender('BreakLock', { name: a.name, [isForced ? 'forceToken' : 'token']: h.token }), done: `Lock broken: ${who} no longer holds it.`,
      stale: `The lock was not broken: ${who} no longer holds it with this token.`,
    };
  }
  if (a.does === 'end') {
    const s = a.session, who = host(s.labels, s.id), mayWait = !!s.claims && awaitsStop;
    return {
      verb: 'End session', title: html`End session <span class="code">${s.id}</span>?`,
      facts: [['Host', host(s.labels) || 'unknown'], ['Activity', s.claims || s.keys ? belongings(s, false) : 'none']],
      happens: [
        html`<b>The session loses its locks and leaderships.</b> Its queued requests are cancelled, and its keys are deleted.`,
        'The client is notified and receives your reason.',
        ...(!mayWait ? [] : isForced ? [lateWrites(who, 'still running')]
          : [`What it held passes on when ${who} confirms its stop, or after ${lasting(s.ends ? s.ends - v.now : s.ttl)} and any lock delay.`]),
      ],
      forceLabel: mayWait ? `${who} is down` : undefined,
      shell: conch(v, 'sessions end', s.id, `${forceFlag}--reason "…"`),
      send: sender('EndSession', { session: s.id, force: isForced }), done: `Session ${s.id} ended.`, stale: 'The session has already ended.',
    };
  }
  const e = a.election, next = e.next?.[0], who = host(e.labels, e.session), heir = host(next?.labels, next?.session);
  return {
    verb: 'Transfer leadership', title: html`Transfer the leadership of <span class="code">${e.name}</span>?`,
    facts: [['Current leader', who], ['Next leader', `${heir} (first in the queue)`], ['Fencing token', html`<span class="code">${e.token}</span>. The leadership is transferred only if it still has this token.`]],
    happens: [html`<b>${heir} becomes the leader</b>, with a higher fencing token${waits ? `, when ${who} has stopped` : ''}.`, `${who} is notified that it is no longer the leader.`],
    shell: conch(v, 'elections transfer', e.name, `--token ${e.token} --to ${next?.session} --reason "…"`),
    send: sender('Transfer', { name: e.name, token: e.token, to: next?.session }), done: `Leadership of ${e.name} transferred to ${heir}.`,
    stale: 'The leadership was not transferred: the leader or the candidate has changed.',
  };
}

/** Who acts, as the history tells it. @param {View} v */
function by(v) {
  const page = `the page of ${v.picture.cell?.node}`, all = `${v.picture.cell?.who}, on ${page}`;
  return v.picture.cell?.who && new TextEncoder().encode(all).length <= 128 ? all : page;
}

/** Codes that say that something has changed since the dialog was opened. */
const changed = ['TOKEN_MISMATCH', 'SESSION_NOT_FOUND', 'NOT_FOUND', 'NOT_LEADER'];

/** Who holds a lock now. @param {Action} a @param {View} v */
function instead(a, v) {
  const l = v.picture.lock;
  if (a.does !== 'break' || l?.name !== a.name) return '';
  const others = [...v.picture.tables.holders?.rows.values() ?? []].filter((h) => h.token !== a.holder.token);
  if (!others.length) return ' The lock has no holder now.';
  const more = others.length > 1 ? ` and ${count(others.length - 1)} more` : '';
  return ` ${host(others[0].labels, others[0].session)}${more} ${more ? 'hold' : 'holds'} it now, with token ${others[0].token}.`;
}

/** The dialog that is open. */
export class Dialog {
  /** @type {Action | undefined} */ action;
  error = '';
  stale = false;
  sending = false;
  isForced = false;

  /** @param {() => void} redraw @param {(done: string) => void} tell */
  constructor(redraw, tell) {
    this.redraw = redraw;
    this.tell = tell;
  }

  get element() {
    return /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));
  }

  /** @param {Action} action */
  open(action) {
    Object.assign(this, { action, error: '', stale: false, sending: false, isForced: false });
    this.redraw();
    const why = this.element.querySelector('textarea');
    if (why) why.value = '';
    this.element.showModal();
    /** @type {HTMLElement | null} */ (this.element.querySelector('h1'))?.focus(); // and not a button, which Enter would press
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

  /** @param {View} v */
  async act(v) {
    if (!this.action || this.sending || this.stale) return;
    const field = /** @type {HTMLTextAreaElement} */ (this.element.querySelector('textarea')), reason = field.value.trim();
    const q = question(this.action, v, this.isForced), action = this.action;
    this.error = reason || q.isReversible ? '' : 'Enter a reason.';
    if (this.error) field.focus();
    else {
      this.sending = true;
      this.redraw();
      try {
        await q.send(reason, by(v));
        if (this.action === action) this.element.close();
        this.tell(q.done);
      } catch (e) {
        if (this.action !== action) return;
        const { code, message } = /** @type {Error & { code?: string }} */ (e);
        this.stale = changed.includes(code ?? '');
        this.error = this.stale ? q.stale : code ? message : `No response from the node. The action may have succeeded: check before you retry. (${message})`;
      }
      if (this.action === action) this.sending = false;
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
      <textarea id="why" rows="2" maxlength="200" ?required=${!q?.isReversible} aria-describedby="refused" ?hidden=${!q}></textarea>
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

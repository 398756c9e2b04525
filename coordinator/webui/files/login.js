// The credential of the person at this tab. It is kept for the tab alone, and sent as a header: other sites and other
// tabs have nothing of it.

/** @import { Account } from './types.js' */
import { arrive, forget, leave, possible, renewed } from './account.js';
import { ask, reason } from './ask.js';
import { html, nothing } from './html.js';
import { cell, pageOf } from './route.js';
import { findToken, looksLikeToken, tokenID } from './secret.js';

// Each cell has its own identities.
const keyOf = (/** @type {string} */ name) => (name && name !== 'default' ? `conch-login/${name}` : 'conch-login');
const key = keyOf(cell), renewal = `conch-renewal${cell && '/' + cell}`;
/** How long somebody stays logged in. */
const lasts = 12 * 3600e3;
/** How long the node has to renew a login until the page asks again. */
const patience = 15e3;
/** How long the page waits before it tries again to revoke a token. */
const revokeRetryMillis = 2000;

/** Whether somebody has logged in here. */
export const loggedIn = () => sessionStorage.getItem(key) !== null;

/** @returns {Promise<Record<string, string>>} the header of a request */
export async function authorization() {
  // A valid token never waits for the provider. The timer in main.js renews the token in the background.
  if (!header(key).Authorization) await renew();
  return header(key);
}

/** The header for the cell default, with the login that this tab has there, if any. */
export const authorizationInDefault = () => header(keyOf(''));

/** @param {string} stored @returns {Record<string, string>} */
function header(stored) {
  const [until, token] = (sessionStorage.getItem(stored) ?? '').split(' ');
  return token && Date.now() < Number(until) ? { Authorization: `Bearer ${token}` } : {};
}

/**
 * @param {string} token
 * @param {number} until
 * @param {{ isIssued?: boolean, stored?: string }} [options] isIssued says that the node has issued the token for this login
 */
const keep = (token, until, { isIssued, stored = key } = {}) => sessionStorage.setItem(stored, `${until} ${token}${isIssued ? ' issued' : ''}`);

/** Why the token of the last login is not revoked yet, or ''. */
let revokeError = '';

/** Revokes a token, and tries again until the node has confirmed that the token is invalid. @param {string} token */
async function revoke(token) {
  const changes = [{ item: { credential: { id: tokenID(token) } }, remove: true }];
  revokeError = await ask('conch.v1.Conch/ChangeRights', { changes }, { Authorization: `Bearer ${token}` })
    .then(() => '', (e) => (e.code === 'UNAUTHENTICATED' ? '' : reason(e)));
  if (revokeError) setTimeout(revoke, revokeRetryMillis, token);
}

/** Warns that a copy of the tab may still be logged in. */
export const logoutNotice = () => (revokeError ? html`<p class="banner" role="alert"><b class="amber">The cluster has not confirmed the logout.</b>
  Keep this tab open, or the login stays valid until an hour after its last use. ${revokeError}</p>` : nothing);

/** Ends the login. A token that the user has pasted stays valid, because programs may use it too. */
export function logout() {
  const r = renewing(), [, token, isIssued] = (sessionStorage.getItem(key) ?? '').split(' ');
  sessionStorage.removeItem(key);
  sessionStorage.removeItem(renewal);
  if (isIssued) revoke(token);
  if (r) forget(r.account).catch(() => {}); // it ends by itself, too
}

/** What renews the login, when that is due, and until when it may. @returns {{ account: Account, due: number, end: number } | null} */
const renewing = () => JSON.parse(sessionStorage.getItem(renewal) ?? 'null');

/** Keeps the login with an account. @param {Account} account @param {number} end */
function enterAs(account, end) {
  const now = Date.now();
  keep(account.token, Math.min(end, now + account.lasts));
  if (account.refresh) sessionStorage.setItem(renewal, JSON.stringify({ account, due: now + account.lasts * 3 / 4, end }));
  else sessionStorage.removeItem(renewal);
}

/** @type {Promise<boolean> | undefined} */
let underWay;

/** Renews the login once three quarters of its time are over. @returns {Promise<boolean>} whether there is a new one */
export function renew() {
  const r = renewing(), now = Date.now();
  if (underWay || !r || now < r.due || now > r.end) return underWay ?? Promise.resolve(false);
  return underWay = renewed(r.account).then((next) => {
    if (renewing()?.account.refresh !== r.account.refresh) { // the user has logged out meanwhile
      forget(next).catch(() => {});
      return false;
    }
    enterAs(next, r.end);
    return true;
  }, (e) => {
    if (e.code === 'UNAUTHENTICATED') sessionStorage.removeItem(renewal); // the provider refuses; the token stays until its end
    else if (renewing()) sessionStorage.setItem(renewal, JSON.stringify({ ...r, due: Date.now() + Math.min(patience, r.account.lasts / 20) }));
    return false;
  }).finally(() => { underWay = undefined; });
}

let wrong = ''; // why the last attempt has failed

/** Logs in whoever comes back from a provider. */
export async function comeBack() {
  try {
    const account = await arrive();
    if (account) enterAs(account, Date.now() + lasts);
  } catch (e) {
    wrong = reason(e);
  }
}

/** Logs in with the token in a text. The URL of another cell opens that cell's page. @param {string} text */
function enterWithToken(text) {
  const { token, cell: target = cell } = findToken(text);
  keep(token, Date.now() + lasts, { stored: keyOf(target) });
  if (keyOf(target) !== key) location.assign(pageOf(target));
}

/**
 * Logs in with a name and password, or with an access token. A token is never sent as a name, which the node may log.
 * @param {HTMLFormElement} form
 * @param {() => void} then
 */
async function enter(form, then) {
  const field = (/** @type {string} */ name) => /** @type {HTMLInputElement} */ (form.elements.namedItem(name));
  const identity = field('identity').value.trim(), secret = field('token').value;
  field('token').value = '';
  wrong = '';
  try {
    if (looksLikeToken(identity)) {
      field('identity').value = '';
      enterWithToken(identity);
    } else if (!identity || looksLikeToken(secret)) {
      enterWithToken(secret);
    } else {
      keep((await ask('conch.v1.Conch/Login', { identity, password: secret })).token, Date.now() + lasts, { isIssued: true });
    }
  } catch (e) {
    wrong = reason(e);
  }
  then();
}

/** Names of the providers where people can log in. @type {string[] | undefined} */
let providers;

/** @param {() => void} redraw */
function accounts(redraw) {
  if (!providers) {
    providers = [];
    ask('conch.v1.Conch/WhoAmI', {}).then((me) => {
      providers = (me.providers ?? []).map((/** @type {{ name: string }} */ p) => p.name);
      redraw();
    }, () => { providers = undefined; }); // and the next drawing asks again
  }
  if (!providers.length) return nothing;
  if (!possible) return html`<p>Single sign-on with ${providers.join(' or ')} requires HTTPS.</p>`;
  return html`<p>${providers.map((name) => html`<button type="button" class="button" @click=${() => {
    wrong = '';
    leave(name).catch((e) => { wrong = reason(e); redraw(); });
  }}>Log in with ${name}</button> `)}</p>`;
}

/**
 * Asks who is there.
 * @param {string} why why the node has rejected the credential; empty without one
 * @param {() => void} then is called after each attempt
 * @param {() => void} redraw
 */
export const loginForm = (why, then, redraw) => html`
  <form class="login" @submit=${(/** @type {SubmitEvent} */ e) => {
    e.preventDefault();
    enter(/** @type {HTMLFormElement} */ (e.target), then);
  }}>
    <h1>Log in to Conch</h1>
    <p role="alert" class=${wrong || why ? 'red' : ''}>${wrong || why || 'This view requires authentication.'}</p>
    ${accounts(redraw)}
    <label for="identity">User name (leave empty for an access token)</label>
    <input id="identity" name="identity" autocomplete="username" autocapitalize="none" spellcheck="false" maxlength="256">
    <label for="token">Password, access token, or the output of conch access</label>
    <input id="token" name="token" type="password" autocomplete="current-password" required>
    <button class="button">Log in</button>
    <p class="quiet">You stay logged in for up to 12 hours, in this tab only.</p>
  </form>`;

/** The form that has been given the focus. @type {Element | null} */
let focusedForm = null;

/** Moves the focus to a login form that has just appeared. */
export function focusLogin() {
  const form = document.querySelector('.login');
  if (form !== focusedForm) form?.querySelector('input')?.focus();
  focusedForm = form;
}

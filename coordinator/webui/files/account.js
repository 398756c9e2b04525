// Logins with the account that people have at a provider (OpenID Connect). The browser goes there and comes back with a
// code, and the node gets the tokens for it. So scripts of the page reach no other host.

/** @import { Account } from './types.js' */
import { ask } from './ask.js';
import { cell, pageOf } from './route.js';

const key = 'conch-account'; // what this tab has asked a provider for, until the browser is back

/** @param {Uint8Array} bytes */
const base64url = (bytes) => btoa(String.fromCharCode(...bytes)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
const random = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/** The page's own address, to which the provider sends people back. The node derives the same from the request. */
const home = () => `${location.origin}/`;

/** Whether the browser lets this page do so: it needs https, or a page from this machine. */
export const possible = isSecureContext;

/** Leaves the page, to log in at a provider. @param {string} provider its name */
export async function leave(provider) {
  const at = await ask('page/account', { provider });
  const state = random(), nonce = random(), verifier = random();
  const hash = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier)));
  sessionStorage.setItem(key, JSON.stringify({ provider, state, nonce, verifier, cell, view: location.hash }));
  const to = new URL(at.address);
  for (const [name, value] of Object.entries({
    response_type: 'code', client_id: at.client, redirect_uri: home(), scope: at.scope, state, nonce,
    code_challenge: base64url(hash), code_challenge_method: 'S256',
  })) to.searchParams.set(name, value);
  if (at.prompt) to.searchParams.set('prompt', at.prompt); // providers issue a refresh token only after consent
  location.assign(to);
}

/**
 * Takes what a provider has sent the browser back with. The address of the page is then as it was before.
 * @returns {Promise<Account | undefined>} undefined: the browser does not come from a provider
 */
export async function arrive() {
  const q = new URLSearchParams(location.search), state = q.get('state');
  if (!state) return undefined;
  const asked = JSON.parse(sessionStorage.getItem(key) ?? '{}');
  if (asked.cell && !cell) { // providers know one address, that of the cell default
    location.replace(pageOf(asked.cell) + location.search);
    return new Promise(() => {});
  }
  sessionStorage.removeItem(key);
  history.replaceState(null, '', location.pathname + (asked.view ?? ''));
  const refuse = (/** @type {string} */ why) => { throw Object.assign(new Error(why), { code: 'UNAUTHENTICATED' }); };
  if (state !== asked.state) refuse('Login failed: it was not started in this tab. Log in again.');
  const code = q.get('code');
  if (!code) refuse(`${asked.provider} rejected the login: ${q.get('error') ?? ''} ${q.get('error_description') ?? ''}`);
  const account = accountOf(asked.provider, await ask('page/account', { provider: asked.provider, code, verifier: asked.verifier }));
  if (account.nonce !== asked.nonce) refuse('Login failed: the identity provider returned the token of another login. Log in again.');
  return account;
}

/** Gets the next token of a login. @param {Account} a */
export const renewed = async (a) => accountOf(a.provider, await ask('page/account', { provider: a.provider, refresh: a.refresh }));

/** Has the provider forget a login. @param {Account} a */
export const forget = (a) => ask('page/account', { provider: a.provider, forget: a.refresh });

/**
 * Reads tokens. The node verifies them, whose clock and not that of the browser counts.
 * @param {string} provider
 * @param {{ id_token: string, refresh_token?: string }} tokens
 * @returns {Account}
 */
function accountOf(provider, tokens) {
  const claims = JSON.parse(atob(tokens.id_token.split('.')[1].replaceAll('-', '+').replaceAll('_', '/')));
  return { provider, token: tokens.id_token, refresh: tokens.refresh_token ?? '', nonce: claims.nonce, lasts: (claims.exp - claims.iat) * 1000 };
}

// What the page does without a leader, and without its node: it keeps what it has and, if the node does not come back,
// opens itself at another one. Scripts may connect to this node alone, so that is a step to another address.

/** @import { Connection, Picture, Time } from './types.js' */
import { html, nothing } from './html.js';
import { logout } from './login.js';
import { moment, sentence } from './words.js';

/** How long the node has to come back. */
const patience = 6000;

let stays = false; // somebody wants to keep the old picture

/** Whether this page was opened at the address that the node has for clients, and others have theirs. @param {string} endpoint */
const direct = (endpoint) => endpoint.replace('localhost:', '127.0.0.1:') === location.host.replace('localhost:', '127.0.0.1:');

/** @param {string} endpoint */
const at = (endpoint) => `${location.protocol}//${endpoint}${location.pathname}${location.hash}`;

/**
 * What stands above the views when something is not as usual.
 * @param {{ picture: Picture, connection: Connection, since: number, now: Time }} page
 */
export function banner({ picture, connection, since, now }) {
  const c = picture.cell;
  if (connection.state === 'live') {
    stays = false;
    if (!c || c.leader) return nothing;
    return html`<p class="banner" role="alert"><b class="red">No leader${c.since ? ` since ${moment(c.since, now)}` : ''}.</b>
      This node cannot grant or release locks, and its data may be out of date. Sessions do not expire without a leader, but holders stop their work within one TTL.</p>
      ${c.quorumLoss ? html`<p class="banner red" role="alert">${sentence(c.quorumLoss)}</p>` : nothing}`;
  }
  if (connection.state !== 'lost' || !c) {
    return connection.state === 'lost' ? html`<p class="banner" role="alert"><b class="red">The node is unavailable.</b> ${connection.message} Retrying…</p>` : nothing;
  }
  const others = c.others ?? [], left = Math.ceil((since + patience - performance.now()) / 1000), goes = !stays && others.length > 0 && direct(c.endpoint);
  if (goes && left <= 0) {
    stays = true; // once; the way back leads to this picture
    logout(); // Log out at the other node cannot reach the login that is stored for this address.
    location.assign(at(others[Math.floor(Math.random() * others.length)]));
  }
  return html`<p class="banner" role="alert"><b class="red">Connection to ${c.node} lost.</b> Showing data from ${moment(picture.now, now)}. ${connection.message}</p>
    <p class="banner">${goes ? html`Switching to another node in ${Math.max(0, left)}s. <button class="button" @click=${() => { stays = true; }}>Stay on this node</button>` : 'Retrying…'}
      ${others.length ? html`Other nodes: ${others.map((o) => html`<a href=${at(o)} @click=${logout}>${o}</a> `)}` : nothing}</p>`;
}

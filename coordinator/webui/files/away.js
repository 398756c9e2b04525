// What the page does without a leader, and without its node: it keeps what it has and, if the node does not come back,
// opens itself at another one. Scripts may connect to this node alone, so that is a step to another address, whose icon has just loaded.

/** @import { Connection, Picture, Time } from './types.js' */
import { html, nothing } from './html.js';
import { logout } from './login.js';
import { moment, sentence } from './words.js';

/** How long the node has to come back. */
const patience = 6000;

let isLost = false;
let stays = false; // somebody wants to keep the old picture

/** Whether this page was opened at the address that the node has for clients, and others have theirs. @param {string} endpoint */
const direct = (endpoint) => endpoint.replace('localhost:', '127.0.0.1:') === location.host.replace('localhost:', '127.0.0.1:');

/** @param {string} endpoint */
const at = (endpoint) => `${location.protocol}//${endpoint}${location.pathname}${location.hash}`;

/** How often the other nodes are tried while the connection is lost. */
const probeInterval = 1000;

/** When the icon of each other node has last loaded. @type {Map<string, number>} */
const responded = new Map();
let probed = -Infinity;

/** Tries the other nodes, if that is due. @param {string[]} others @param {(endpoint: string) => void} onResponse */
function probe(others, onResponse) {
  if (performance.now() < probed + probeInterval / 2) return;
  probed = performance.now();
  for (const endpoint of others) {
    const icon = new Image();
    icon.onload = () => {
      responded.set(endpoint, performance.now());
      onResponse(endpoint);
    };
    icon.src = `${location.protocol}//${endpoint}/page/icon.svg?${Date.now()}`;
    setTimeout(() => icon.removeAttribute('src'), 2 * probeInterval); // A frozen node would use up the browser's connections.
  }
}

/**
 * What stands above the views when something is not as usual.
 * @param {{ picture: Picture, connection: Connection, since: number, now: Time }} page
 */
export function banner({ picture, connection, since, now }) {
  const c = picture.cell;
  isLost = connection.state === 'lost';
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
  const left = Math.ceil((since + patience - performance.now()) / 1000), mayGo = () => !stays && direct(c.endpoint);
  probe(c.others ?? [], (endpoint) => {
    if (left > 0 || !mayGo() || !isLost) return;
    stays = true; // once; the way back leads to this picture
    logout(); // Log out at the other node cannot reach the login that is stored for this address.
    location.assign(at(endpoint));
  });
  const others = (c.others ?? []).filter((o) => performance.now() - (responded.get(o) ?? -Infinity) < 3 * probeInterval);
  // An icon also fails to load from a healthy node whose certificate the browser does not trust, as after conch init.
  const links = others.length ? others : c.others ?? [];
  const lead = others.length ? 'Other nodes' : `No other node has responded${location.protocol === 'https:' ? ' with a certificate that this browser trusts' : ''}. Try`;
  return html`<p class="banner" role="alert"><b class="red">Connection to ${c.node} lost.</b> Showing data from ${moment(picture.now, now)}. ${connection.message}</p>
    <p class="banner">${mayGo() && others.length ? html`Switching to another node in ${Math.max(0, left)}s. <button class="button" @click=${() => { stays = true; }}>Stay on this node</button>` : 'Retrying…'}
      ${links.length ? html`${lead}: ${links.map((o) => html`<a href=${at(o)} @click=${logout}>${o}</a> `)}` : nothing}</p>`;
}

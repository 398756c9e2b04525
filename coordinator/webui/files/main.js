// The page of a node. It is drawn anew whenever something has changed, and each second for the times: render.js
// then touches only the text that differs, so that focus, selection and what is being typed stay.
//
//   stream.js    gets changes from the node and keeps the picture that all views draw
//   route.js     what the address says; each view, order and search has one
//   head.js, search.js, cells.js   what stands above all views
//   overview.js, lists.js, lock.js, details.js   the views; table.js keeps rows in their places under a pointer
//   ondemand.js  loads the other views when they are opened
//   links.js, shell.js   names as links, and in commands to copy
//   login.js     who is at this tab, by a password or token, or by account.js with the account at a provider
//   secret.js    finds the token in what was pasted
//   actions.js   the dialog that confirms an action, and the request by call.js; transfer.js, pause.js and jobrun.js have further actions
//   outcome.js   the message about the last action
//   away.js      what happens when the node is gone
//   html.js      templates, whose text is made safe to look at by text.js
//   render.js, template.js   the renderer and its parser
//   keys.js      the keyboard

/** @import { Connection, Picture, Tenure, View } from './types.js' */
import { Dialog } from './actions.js';
import { reason } from './ask.js';
import { banner } from './away.js';
import { call } from './call.js';
import { election, host, session } from './details.js';
import { header, names, unguarded } from './head.js';
import { keys, singleKeys } from './keys.js';
import { cluster, elections, locks, sessions } from './lists.js';
import { html, nothing, render } from './html.js';
import { lock } from './lock.js';
import { comeBack, focusLogin, loggedIn, loginForm, logout, logoutNotice, renew } from './login.js';
import { loadView, onDemandView } from './ondemand.js';
import { forgetOutcome, outcomeMessage } from './outcome.js';
import { overview } from './overview.js';
import { address, cell, lists, originOf, rememberList, route } from './route.js';
import { fill, settle } from './search.js';
import { follow } from './stream.js';
import { readable } from './text.js';
import { zone } from './words.js';

const draws = /** @type {Record<string, (v: View) => unknown>} */ ({ overview, locks, lock, elections, election, sessions, session, host, cluster });

/** @type {Picture} */
const noPicture = { now: 0, at: 0, revision: '', query: '', tables: {} };
/** @type {View['history'] & { of: string }} */
const noHistory = { name: '', tenures: [], failed: '', of: '' };

const ready = comeBack(); // which first puts the address right
let current = route();
let picture = noPicture;
/** @type {Connection} */
let connection = { state: 'opening', message: '', status: 0 };
let since = performance.now(); // when that began
let history = noHistory;
let asked = 0; // when it was last asked for the history
let stop = new AbortController();
let fresh = false; // the picture is of the present address
let left = ''; // the address that somebody has just come back from

const dialog = new Dialog(draw);

/** The time of the node; it stands still while nothing is heard of it. */
const now = () => picture.now + (connection.state === 'live' ? performance.now() - picture.at : 0);

/** @returns {View} */
const view = () => ({
  route: current, picture, now: now(), acts: connection.state === 'live' && !!picture.cell?.leader, ask: (a) => dialog.open(a), history, redraw: draw,
});

/** Follows what the address says. */
async function open() {
  rememberList(current);
  stop.abort();
  fresh = false;
  if (document.hidden) return;
  const { signal } = stop = new AbortController();
  await loadView(current.view);
  follow(current, picture, signal, (next, state) => {
    picture = next;
    if (state.state !== connection.state) since = performance.now();
    connection = state;
    fresh = state.state === 'live';
    if (state.status === 401) forgetUser();
    remember();
    draw();
  }, onDemandView(current.view)?.streamRequest?.(current));
}

/** Asks for the history of the lock or election on the screen when it has changed hands. */
async function remember() {
  const { view, name } = current, shown = view === 'election' ? picture.election : picture.lock;
  if (shown?.name !== name || view === 'job' && !onDemandView(view)?.needsHistory?.(picture)) return;
  // A lock that is free may have been held between two pictures.
  const of = [view, name, shown.token ?? picture.revision, ...picture.tables.holders?.keys ?? []].join('\n');
  if (history.of === of || history.name === name && performance.now() - asked < 2000) return; // the next event asks again
  asked = performance.now();
  history = { ...history, name, of };
  try {
    const answer = /** @type {{ tenures?: Tenure[], nextPage?: string }} */ (await call(view === 'election' ? 'ElectionHistory' : 'LockHistory', { name, limit: 40 }));
    if (history.of === of) history = { name, of, tenures: answer.tenures ?? [], hasOlder: !!answer.nextPage, failed: '' };
  } catch (e) {
    const isFinal = /** @type {{ code?: string }} */ (e).code?.endsWith('NOT_FOUND'); // After any other error, the next event asks again.
    if (history.of === of) history = { ...noHistory, name, of: isFinal ? of : '', failed: isFinal ? 'No history is available.' : reason(e) };
  }
  draw();
}

/** Ends the login, and drops all that its user has seen or begun. */
function forgetUser() {
  logout();
  picture = noPicture;
  history = noHistory;
  dialog.close();
  forgetOutcome();
}

function leave() {
  forgetUser();
  connection = { state: 'opening', message: '', status: 0 };
  open();
  draw();
}

function body() {
  if (connection.state === 'refused') {
    return connection.status === 401 ? loginForm(connection.message, open, draw) : html`<h1>${connection.status === 403 ? 'Permission denied' : 'Request rejected'}</h1><p>${connection.message}</p>
      ${loggedIn() ? html`<p><button class="button" @click=${leave}>Log in as another user</button></p>` : nothing}`;
  }
  return picture.cell ? (draws[current.view] ?? onDemandView(current.view)?.draw)?.(view()) : nothing;
}

function draw() {
  const v = view(), c = picture.cell;
  document.title = `${readable(current.name) || names[current.view]} · ${c?.cluster || 'conch'}${cell && ` ${readable(cell)}`}`;
  render(html`${header(v, connection, leave)}${banner({ picture, connection, since, now: now() })}${logoutNotice()}
    <main tabindex="-1" class=${['live', 'refused'].includes(connection.state) ? '' : 'old'}>${outcomeMessage(v)}${c?.exposed && current.view !== 'cluster' ? unguarded(v) : nothing}${c?.omitted
      ? html`<p class="warning"><span><b class="amber">There are too many locks to list.</b> Lists and searches omit some locks without waiters. Use <code>conch locks ls</code> to see all locks.</span></p>`
      : nothing}${body()}</main>
    <footer><span>Conch</span><span>Times in ${zone}</span>${c?.part ? html`<span>Filtered by your permissions</span>` : nothing}${keys()}</footer>${dialog.view(v)}`, document.body);
  back();
  focusLogin();
  if (fresh) settle(v);
}

/** Puts the focus on the row that somebody has come back from, once it is there, unless the focus has moved on. */
function back() {
  if (!document.activeElement?.matches('body, main')) left = '';
  if (!left) return;
  const links = /** @type {HTMLAnchorElement[]} */ ([...document.querySelectorAll('main td:first-child a, .look a')]), row = links.find((a) => a.href === left);
  row?.focus();
  if (row) left = '';
}

/** Shows what the address says. @param {HashChangeEvent} e */
function go(e) {
  const before = current;
  current = route();
  dialog.close();
  forgetOutcome();
  const isOtherView = before.view !== current.view || before.name !== current.name, isOtherPage = before.first !== current.first;
  const hasOtherRows = isOtherView || isOtherPage || before.search !== current.search || before.state !== current.state;
  if (isOtherView) history = noHistory;
  if (hasOtherRows) picture = { ...picture, tables: {} };
  open();
  draw();
  fill();
  if (hasOtherRows) scrollTo(0, 0);
  if (!(isOtherView || isOtherPage) || document.activeElement?.id === 'search') return;
  document.querySelector('main')?.focus({ preventScroll: true });
  left = current.name ? '' : e.oldURL;
  back();
}

/** Returns the address that Esc opens. */
const parent = () => originOf(current) ?? onDemandView(current.view)?.parent?.(current) ?? address({ view: lists[current.view] ?? current.view });

document.body.replaceChildren();
addEventListener('hashchange', go);
addEventListener('redraw', draw);
document.addEventListener('visibilitychange', open);
singleKeys({ back: parent, draw });
setInterval(() => {
  draw();
  renew().then((done) => { if (done) open(); }); // with the new token, before the node ends the stream of the old one
}, 1000);
ready.then(open);
draw();
fill();

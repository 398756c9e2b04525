// The stream of changes from the node that serves the page.

/** @import { Connection, Picture, Route, StreamEvent } from './types.js' */
import { describeStatus } from './ask.js';
import { authorization } from './login.js';

/** How long the node may be silent, which sends something each second. */
const silence = 3000;
/** How many rows a list has on one screen. */
export const rows = 100;

/**
 * Merges an event into what the page has.
 * @param {Picture} picture
 * @param {StreamEvent} event
 * @returns {Picture}
 */
export function merge(picture, event) {
  /** @type {Record<string, any>} */
  const tables = { ...picture.tables };
  for (const [name, change] of Object.entries(event.tables ?? {})) {
    const old = tables[name];
    const keys = change.keys ?? old?.keys ?? [];
    const next = new Map(), changed = new Map(Object.entries(change.rows ?? {})); // A key may be "constructor".
    for (const key of keys) next.set(key, changed.get(key) ?? old?.rows.get(key));
    tables[name] = { total: change.total, first: change.first, keys, rows: next };
  }
  return { ...picture, ...event.facts, now: event.now, at: performance.now(), revision: event.revision, tables };
}

/**
 * Splits a response into server-sent events.
 * @param {ReadableStream<Uint8Array>} body
 * @returns {AsyncGenerator<StreamEvent>}
 */
async function* events(body) {
  const reader = body.getReader(), decoder = new TextDecoder();
  for (let text = ''; ;) {
    const { done, value } = await reader.read();
    if (done) return;
    text += decoder.decode(value, { stream: true });
    const parts = text.split('\n\n');
    text = parts.pop() ?? '';
    for (const part of parts) {
      const data = part.split('\n').find((line) => line.startsWith('data: '));
      if (data) yield JSON.parse(data.slice(6));
    }
  }
}

/**
 * Follows a view until the signal ends it, over all interruptions.
 * @param {Route} route
 * @param {Picture} picture what the page has
 * @param {AbortSignal} signal
 * @param {(picture: Picture, connection: Connection) => void} tell
 * @param {object} [overrides] fields of the request that the view sets itself
 */
export async function follow(route, picture, signal, tell, overrides) {
  const order = ['elections', 'host'].includes(route.view) && ['', 'name'].includes(route.order) ? 'shard' : route.order;
  const body = JSON.stringify({
    view: route.view, name: route.name, search: route.search, order, reverse: route.reverse, first: route.first, rows, ...overrides,
  });
  while (!signal.aborted) {
    const who = await authorization(); // which may have to be renewed
    if (signal.aborted) return;
    const attempt = new AbortController(), end = () => attempt.abort();
    signal.addEventListener('abort', end);
    let timer = setTimeout(end, silence);
    /** @type {Connection} */
    let lost = { state: 'lost', message: '', status: 0 };
    const response = await fetch('page/stream', {
      method: 'POST', body, headers: { 'Content-Type': 'application/json', ...who }, signal: attempt.signal, cache: 'no-store',
    }).catch(() => undefined);
    if (response?.ok && response.body) {
      picture = { ...picture, lock: undefined, election: undefined, session: undefined, key: undefined, query: body, tables: {} }; // the first event has all rows
      const stream = events(response.body);
      for (let event; (event = await stream.next().then((e) => e.value, () => undefined));) {
        clearTimeout(timer);
        timer = setTimeout(end, silence);
        if (signal.aborted) break;
        picture = merge(picture, event);
        tell(picture, { state: 'live', message: '', status: 200 });
      }
    } else if (response) {
      const { status } = response, isAnonymous = status === 401 && !who.Authorization;
      const message = isAnonymous ? '' : describeStatus(response, await response.text().catch(() => ''));
      lost = { state: status >= 500 || status === 408 || status === 429 ? 'lost' : 'refused', message, status };
    }
    clearTimeout(timer);
    signal.removeEventListener('abort', end);
    if (signal.aborted) return;
    tell(picture, lost);
    if (lost.state === 'refused') return;
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

// The holds and waits of a lock or an election as bars, a line for each host. The tables beside it say the same in words.

/** @import { Tenure, View } from './types.js' */
import { html, nothing, svg } from './html.js';
import { ended, from, to } from './tenures.js';
import { host, lasting, moment, took } from './words.js';

/** How many hosts have a line. */
const maxLines = 16;
/** Lengths between two marks, the first that leaves fewer than nine is used. */
const steps = [1e3, 5e3, 15e3, 6e4, 3e5, 6e5, 18e5, 36e5, 108e5, 216e5, 432e5, 864e5, 6048e5];

/**
 * What is drawn. The history has no waits, so these are those of the present holders and of the queue.
 * @param {View} v
 * @param {Tenure[]} tenures the newest first
 */
function spans(v, tenures) {
  const { holders, queue } = v.picture.tables;
  const wait = (/** @type {{ labels: any, session: string }} */ c, /** @type {number} */ begin, /** @type {number} */ end) => ({ who: host(c.labels, c.session), how: 'waits', begin, end });
  const holds = tenures.filter(from).map((t) => ({ who: host(t.labels, t.session), how: ended(t), begin: from(t), end: to(t, v.now) }));
  return [
    ...holds.filter((s) => s.how === 'held'), ...[...holders?.rows.values() ?? []].filter((h) => h.queued && h.queued < h.since).map((h) => wait(h, h.queued, h.since)),
    ...[...queue?.rows.values() ?? []].map((w) => wait(w, w.since, v.now)), ...holds.filter((s) => s.how !== 'held'),
  ];
}

/** @param {View} v @param {Tenure[]} tenures the newest first */
export function timeline(v, tenures) {
  const all = spans(v, tenures), hosts = [...new Set(all.map((s) => s.who))], names = hosts.slice(0, maxLines);
  if (!all.length) return nothing;
  const begin = Math.min(...all.map((s) => s.begin)), span = Math.max(1, v.now - begin);
  const part = (/** @type {number} */ ms) => `${(100 * ms / span).toFixed(2)}%`;
  const step = steps.find((s) => span / s < 9) ?? span / 8;
  const marks = Array.from({ length: Math.floor(span / step) }, (_, i) => Math.ceil(begin / step) * step + i * step).filter((at) => at < v.now - span / 7);
  const mark = (/** @type {number} */ at) => moment(at, v.now).slice(0, step < 6e4 ? undefined : -3);
  const bar = (/** @type {typeof all[0]} */ s) => {
    const lasted = s.end - s.begin, wide = Math.max(lasted, span / 400), waits = s.how === 'waits';
    return svg`<rect class=${s.how} x=${part(Math.min(s.begin - begin, span - wide))} width=${part(wide)} y=${waits ? 8 : 3} height=${waits ? 4 : 14}><title>${
      waits ? 'waiting' : s.how}: ${took(lasted)}, from ${moment(s.begin, v.now)}</title></rect>
      ${s.how === 'held' && lasted > span / 5 ? svg`<text x=${part(s.begin - begin)} dx="6" y="14">${lasting(lasted)}</text>` : ''}`;
  };
  return html`<div class="time" aria-hidden="true">
    ${names.map((name) => html`<span>${name}</span><svg height="20" width="100%">${all.filter((s) => s.who === name).map(bar)}</svg>`)}
    <span class="quiet">${hosts.length > maxLines ? `${hosts.length - maxLines} more hosts` : ''}</span><svg class="axis" height="20" width="100%">${marks.map((at) => svg`
      <line x1=${part(at - begin)} x2=${part(at - begin)} y1="0" y2="18"></line><text x=${part(at - begin)} dx="5" y="13">${mark(at)}</text>`)}</svg>
  </div>`;
}

// The drawings of jobs: a mark for the state, a strip of recent periods, and a plot of durations. Shapes differ wherever colours do.

/** @import { Job, JobRun, View } from './types.js' */
import { html, nothing, svg } from './html.js';
import { moment, took } from './words.js';

const circle = 'M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8';
const triangle = 'M8 2l6.5 12h-13zM8 7v2m0 2.5v.1';

/** The states of jobrecord/state.go. @type {Record<string, { word: string, colour: string, path: string }>} */
const states = {
  failed: { word: 'failed', colour: 'red', path: 'M3 3l10 10M13 3L3 13' },
  overrun: { word: 'overrun', colour: 'amber', path: 'M4 2h8L4 14h8L4 2' },
  late: { word: 'late', colour: 'amber', path: `${circle}M8 5v3l2 2` },
  missed: { word: 'missed', colour: 'amber', path: `${circle}M4 12l8-8` },
  invalid: { word: 'invalid', colour: 'red', path: triangle },
  warning: { word: 'warning', colour: 'amber', path: triangle },
  paused: { word: 'paused', colour: 'quiet', path: 'M5 3v10M11 3v10' },
  retrying: { word: 'retrying', colour: 'blue', path: 'M13 8a5 5 0 1 1-2-4M12 1v4H8' },
  running: { word: 'running', colour: 'blue', path: 'M4 3l9 5-9 5z' },
  new: { word: 'never run', colour: 'quiet', path: circle },
  ok: { word: 'OK', colour: 'green', path: 'M2 9l4 4 8-9' },
};

/** @param {Job} job */
export const stateOf = (job) => states[job.state];

/** @param {Job} job */
export function stateMark(job) {
  const { colour, path } = stateOf(job);
  return html`<svg class="mark ${colour}" aria-hidden="true"><path d=${path}></path></svg>`;
}

/** The letters of jobrecord/outcomes.go. Each path starts at the bottom left corner of its period. */
const outcomes = [
  { letter: 's', word: 'succeeded', colour: 'green', path: 'v-8h5v8z' },
  { letter: 'a', word: 'retried', colour: 'green', path: 'v-8h5v8zm0-11v-3h5v3z' },
  { letter: 'f', word: 'failed', colour: 'red', path: 'v-16h5v16z' },
  { letter: 'm', word: 'missed', colour: 'amber', path: 'v-16h5v16zm1-1h3v-14h-3z' },
  { letter: 'r', word: 'running', colour: 'blue', path: 'v-10l6 5z' },
  { letter: 'p', word: 'paused', colour: 'quiet', path: 'v-2h5v2z' },
  { letter: 'e', word: 'result unknown', colour: 'quiet', path: 'v-8h5v8zm1-1h3v-6h-3z' },
];
const periodWidth = 7;

/** Draws periods, the newest on the right. @param {string} letters */
export function strip(letters) {
  const drawn = outcomes.filter((o) => letters.includes(o.letter)).map(({ letter, word, colour, path }) => {
    const shapes = letters.split('').flatMap((l, i) => (l === letter ? `M${i * periodWidth} 16${path}` : []));
    return { label: `${shapes.length} ${word}`, shape: svg`<path class=${colour} d=${shapes.join('')}></path>` };
  });
  return html`<svg class="strip" role="img" width=${letters.length * periodWidth} height="16"><title>${
    drawn.map((d) => d.label).join(', ')}</title>${drawn.map((d) => d.shape)}</svg>`;
}

/** Explains the shapes in the strips of some jobs. @param {Job[]} jobs */
export function legend(jobs) {
  const used = outcomes.filter((o) => jobs.some((j) => j.recent?.includes(o.letter)));
  return html`<p class="legend" aria-hidden="true">${used.map((o) => html`<span>${strip(o.letter)} ${o.word}</span>`)}</p>`;
}

/** Returns how long a run took or has been running, or undefined if that is unknown. @param {View} v @param {JobRun} run */
export function durationOf(v, run) {
  const end = run.result === 'running' ? v.now : run.ended;
  return end ? Math.max(0, end - run.started) : undefined;
}

/** Draws a bar for each run. The table of runs has the same data as text. @param {View} v @param {JobRun[]} runs the newest first */
export function durationPlot(v, runs) {
  const known = runs.flatMap((r) => durationOf(v, r) ?? []).toSorted((a, b) => a - b);
  if (known.length < 2) return nothing;
  const longest = Math.max(1, ...known), slot = 100 / runs.length, width = Math.min(0.7 * slot, 4);
  const bars = runs.toReversed().map((run, i) => {
    const ms = durationOf(v, run), height = ms === undefined ? 0 : Math.max(1, 80 * ms / longest), middle = (i + 0.5) * slot;
    const [colour, sign] = run.failed ? ['red', '×'] : run.result === 'running' ? ['blue', '…'] : ['', ''];
    return svg`<g class=${colour}><title>${moment(run.started, v.now)}: ${run.result}${ms === undefined ? '' : `, ${took(ms)}`}</title>
      <rect x="${middle - width / 2}%" width="${width}%" y=${100 - height} height=${height}></rect>
      <text x="${middle}%" y=${96 - height}>${sign}</text></g>`;
  });
  return html`<h2>Durations <small>median ${took(known[Math.floor(known.length / 2)])}</small></h2>
    <div class="plot" aria-hidden="true"><span>${took(longest)}</span>
      <svg width="100%" height="101"><line x2="100%" y1="20" y2="20"></line>${bars}</svg>
      <p><span>${moment(runs[runs.length - 1].started, v.now)}</span><span>${moment(runs[0].started, v.now)}</span></p></div>`;
}

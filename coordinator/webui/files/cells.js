// The choice of cells in the head. The cell default lists them, to those who may look at the cluster.

/** @import { View } from './types.js' */
import { ask } from './ask.js';
import { html, nothing } from './html.js';
import { authorization, authorizationInDefault } from './login.js';
import { cell, pageOf } from './route.js';

/** How often the list is read again. One that was refused is not. */
const every = 30e3;

let due = 0, reader = '';
/** @type {string[]} */
let names = [];

/** @param {View} v */
async function read(v) {
  const c = v.picture.cell;
  if ((c?.who ?? '') !== reader) [reader, due, names] = [c?.who ?? '', 0, []];
  if (!c || c.part || performance.now() < due) return;
  due = performance.now() + every;
  const who = reader;
  try {
    const answer = await ask(`${pageOf('')}conch.v1.Conch/ListCells`, {}, cell ? authorizationInDefault() : await authorization());
    if (who === reader) names = (answer.cells ?? []).map((/** @type {{ name: string }} */ x) => x.name);
  } catch (e) {
    if (who === reader && ['UNAUTHENTICATED', 'PERMISSION_DENIED'].includes(/** @type {{ code: string }} */ (e).code)) due = Infinity;
  }
  v.redraw();
}

/** The name of this cell, or a choice if there are others. @param {View} v */
export function cells(v) {
  read(v);
  const here = cell || 'default';
  if (names.length < 2 || !names.includes(here)) return cell ? html`<span class="quiet">${cell}</span>` : nothing;
  const go = (/** @type {Event} */ e) => {
    const choice = /** @type {HTMLSelectElement} */ (e.target);
    location.assign(pageOf(choice.value));
    choice.value = here; // for the way back
  };
  return html`<select aria-label="Cell" @change=${go}>${names.map((name) => html`<option .selected=${name === here}>${name}</option>`)}</select>`;
}

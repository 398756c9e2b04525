// The templates of the page: those of render.js, which never turns a value into markup. Here the text in them is made safe to
// look at, too, wherever it comes from.

import { html as template, svg as drawing } from './render.js';
import { text } from './text.js';

export { keyed, nothing, render } from './render.js';

/** @param {unknown} value @returns {unknown} */
const shown = (value) => (typeof value === 'string' ? text(value) : Array.isArray(value) ? value.map(shown) : value);

/** @type {typeof template} */
export const html = (strings, ...values) => template(strings, ...values.map(shown));

/** @type {typeof drawing} */
export const svg = (strings, ...values) => drawing(strings, ...values.map(shown));

// The templates of the page: those of render.js, which never turns a value into markup. Here the text in them is made safe to
// look at, too, wherever it comes from.

import { html as template, svg as drawing } from './render.js';
import { readable } from './text.js';

export { keyed, nothing, render } from './render.js';

/** Returns a text with its line breaks as elements. As the value of an attribute, the result is a string again. @param {string} text */
function withLineBreaks(text) {
  const lines = text.replaceAll('\t', '    ').split(/\r?\n/).map(readable);
  if (lines.length === 1) return lines[0];
  return Object.assign(lines.map((line, i) => (i ? template`<br>${line}` : line)), { toString: () => lines.join('\n') });
}

/** @param {unknown} value @returns {unknown} */
const shown = (value) => (typeof value === 'string' ? withLineBreaks(value) : Array.isArray(value) ? value.map(shown) : value);

/** @type {typeof template} */
export const html = (strings, ...values) => template(strings, ...values.map(shown));

/** @type {typeof drawing} */
export const svg = (strings, ...values) => drawing(strings, ...values.map(shown));

// Commands to copy, for what the page does not do.

/** @import { View } from './types.js' */
import { html } from './html.js';
import { cell } from './route.js';
import { text } from './text.js';

/** A word on a line of a shell. What is escaped to be seen is written for bash, and is harmless in other shells. @param {string} s */
export function quoted(s) {
  if (text(s) !== s) return `$'${text(s.replaceAll('\\', '\\\\')).replaceAll("'", '\\047')}'`;
  return /^[\w./:@+-]+$/.test(s) ? s : `'${s.replaceAll("'", `'\\''`)}'`;
}

/**
 * A command for the cluster and the cell of this page, whatever the environment of the shell names.
 * @param {View} v
 * @param {string} verb such as "locks show"
 * @param {string} [name] its argument, which is quoted
 * @param {string} [rest] flags
 */
export function conch(v, verb, name, rest) {
  const where = `--endpoints ${quoted(v.picture.cell?.endpoint || location.host)}${cell ? ` --cell ${quoted(cell)}` : ''}`;
  const words = name?.startsWith('-') ? [rest, '--', quoted(name)] : [name && quoted(name), rest];
  return ['conch', verb, where, ...words].filter(Boolean).join(' ');
}

/** The command that was copied last, and when. */
let copied = { line: '', at: 0 };

/** Without https, browsers have no navigator.clipboard, but copy a selection. @param {View} v @param {string} line @param {Event} e */
async function copy(v, line, e) {
  getSelection()?.selectAllChildren(/** @type {Element} */ (/** @type {Element} */ (e.currentTarget).previousElementSibling));
  if (await navigator.clipboard?.writeText(line).then(() => true, () => false) || document.execCommand('copy')) copied = { line, at: performance.now() };
  v.redraw();
}

/** A command with its button. @param {View} v @param {string} line */
export const copyable = (v, line) => html`<span class="command"><code>${line}</code><button class="do" @click=${(/** @type {Event} */ e) => copy(v, line, e)}>${
  copied.line === line && performance.now() - copied.at < 2000 ? 'Copied' : 'Copy'}</button></span>`;

/**
 * Commands under a heading.
 * @param {View} v
 * @param {(string[] | false | undefined)[]} list what each is for, and its line
 * @param {string} [heading]
 */
export const commands = (v, list, heading = 'CLI commands') => html`<h2>${heading}</h2>
  <dl class="commands">${list.map((c) => (c ? html`<dt>${c[0]}</dt><dd>${copyable(v, c[1])}</dd>` : ''))}</dl>`;

// Text that others chose, made safe to look at. `conch` shows the same (cmd/conch/report/text.go, whose test compares both).

/** Ranges of characters from a list in hexadecimal. @param {string} list */
const ranges = (list) => list.split(' ').map((part) => part.split('-').map((c) => parseInt(c, 16)));

// Cannot be seen, or change the order or the form of others.
const hidden = ranges('0-1f 7f-a0 ad 34f 61c 115f-1160 1680 17b4-17b5 180b-180f 2000-200f 2028-202f 205f-206f 2800 3000 3164 d800-f8ff fe00-fe0f feff ffa0 fff0-ffff 13430-1343f 1bca0-1bca3 1d159 1d173-1d17a e0000-10ffff');
// Spaces that people type, and that are wide enough to be seen.
const spaces = ranges('a0 2002-2009 202f 3000');
// Letters that take another form beside a joiner.
const joining = ranges('620-8ff 900-109f 1780-17b3 17b6-180a 1810-18af');
// Can be joined to others, and have a form with colours and one without.
const pictures = ranges('a9 ae 203c 2049 2122 2139 2190-21ff 2300-27bf 2934-2935 2b00-2bff 3030 303d 3297 3299 1f000-1faff');

/** @param {number[][]} list @param {string | undefined} c */
function has(list, c) {
  const code = c?.codePointAt(0) ?? -1;
  return list.some(([first, last = first]) => code >= first && code <= last);
}

/**
 * Whether a character would not be seen for what it is.
 * @param {string} before the one before it, if that is shown as it is
 * @param {string} c
 * @param {string | undefined} next
 */
function obscure(before, c, next) {
  if (!has(hidden, c)) return false;
  if (c === '\u200d' && (has(pictures, before) || before === '\ufe0f') && has(pictures, next)) return false;
  if (c === '\u200c' || c === '\u200d') return !has(joining, before) || !has(joining, next);
  if (c === '\ufe0e' || c === '\ufe0f') return !has(pictures, before) && !(/[#*\d]/.test(before) && next === '\u20e3');
  return true;
}

const short = /** @type {Record<string, string>} */ ({ '\x07': 'a', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't', '\v': 'v' });

/** A character as Go and shells write it. @param {string} c */
function escaped(c) {
  const code = /** @type {number} */ (c.codePointAt(0)), hex = (/** @type {number} */ digits) => code.toString(16).padStart(digits, '0');
  return `\\${short[c] ?? (code < 0x80 ? `x${hex(2)}` : code < 0x10000 ? `u${hex(4)}` : `U${hex(8)}`)}`;
}

/**
 * Escapes characters that hide or that reverse others. Backslashes, text of any language and pictures made of several characters stay.
 * @param {string} s
 * @param {number[][]} kept further characters that stay
 */
function escapeHidden(s, kept) {
  if (/^[ -~]*$/.test(s)) return s;
  const all = [...s];
  let before = '', out = '';
  for (const [i, c] of all.entries()) {
    const hides = !has(kept, c) && obscure(before, c, all[i + 1]);
    before = hides ? '' : c;
    out += hides ? escaped(c) : c;
  }
  return out;
}

/** Escapes a text as the CLI does, for a command that must be exact. @param {string} s */
export const text = (s) => escapeHidden(s, []);

/** Escapes a line for reading: its spaces stay as they were written. @param {string} s */
export const readable = (s) => escapeHidden(s, spaces);

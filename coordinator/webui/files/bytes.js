// Keys and values are arbitrary bytes. The web UI holds them as byte strings: one character for each byte, as atob returns them.
// Byte strings compare in the same order as keys do in the store.

import { readable } from './text.js';

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** @param {string} bytes */
export const toArray = (bytes) => Uint8Array.from(bytes, (c) => c.charCodeAt(0));

/** @param {string} s */
const encodeUTF8 = (s) => String.fromCharCode(...new TextEncoder().encode(s));

/** @param {string} byte */
const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0');

/**
 * Decodes UTF-8, or returns undefined if the bytes are invalid.
 * @param {string} bytes
 * @param {boolean} [truncated] allows an incomplete last character
 */
export function decodeUTF8(bytes, truncated = false) {
  for (let cut = 0; cut <= (truncated ? 3 : 0); cut++) {
    try {
      return decoder.decode(toArray(bytes.slice(0, bytes.length - cut)));
    } catch {
      continue;
    }
  }
  return undefined;
}

/**
 * Returns a value as text, or undefined if the value is binary.
 * @param {string} bytes
 * @param {boolean} [truncated] allows an incomplete last character
 */
export const asText = (bytes, truncated) => (bytes.includes('\0') ? undefined : decodeUTF8(bytes, truncated));

/** Escapes backslashes and invisible characters. @param {string} s */
const escapeText = (s) => readable(s.replaceAll('\\', '\\\\'));

/**
 * Returns a key as it appears on screen and in addresses. Backslashes, invisible characters and invalid UTF-8 are escaped as in Go.
 * @param {string} key
 */
export function escapeKey(key) {
  const decoded = decodeUTF8(key);
  return decoded === undefined ? key.replace(/[^ -~]|\\/g, (c) => (c === '\\' ? '\\\\' : `\\x${hex(c)}`)) : escapeText(decoded);
}

/** @type {Record<string, string>} */
const shortEscapes = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v', '\\': '\\', '"': '"' };
const escapeOrCharacter = /\\(?:x([\da-f]{2})|(u[\da-f]{4}|U00(?:0[\da-f]|10)[\da-f]{4})|([abfnrtv\\"]))|[^]/gu;

/**
 * Reverses escapeKey and Go's quoting. A backslash that starts no escape stands for itself.
 * @param {string} escaped
 */
export const unescapeKey = (escaped) => escaped.replace(escapeOrCharacter, (character, byte, code, short) => {
  if (byte) return String.fromCharCode(parseInt(byte, 16));
  return short ? shortEscapes[short] : encodeUTF8(code ? String.fromCodePoint(parseInt(code.slice(1), 16)) : character);
});

/**
 * Returns the first key after all keys with a prefix, or '' if there is none.
 * @param {string} prefix
 */
export function prefixEnd(prefix) {
  const kept = prefix.replace(/\xff+$/, '');
  return kept && kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}

/**
 * Formats bytes as lines of an offset, hexadecimal bytes and ASCII.
 * @param {string} bytes
 * @param {number} width bytes per line
 */
export function hexDump(bytes, width) {
  return Array.from({ length: Math.ceil(bytes.length / width) }, (_, i) => {
    const line = bytes.slice(i * width, (i + 1) * width);
    return `${(i * width).toString(16).padStart(4, '0')}  ${Array.from(line, hex).join(' ').padEnd(3 * width)} ${line.replace(/[^ -~]/g, '.')}`;
  });
}

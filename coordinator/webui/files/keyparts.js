// What the list of keys and the view of one key both render.

import { asText, escapeKey } from './bytes.js';
import { html } from './html.js';
import { addressWith, focusView } from './query.js';

/** How much of a value a table shows. */
export const maxPreviewBytes = 120;

/** @param {string} prefix @param {string} [from] the first key of the page */
export const listAddress = (prefix, from = '') => addressWith('keys', { prefix: escapeKey(prefix), from: escapeKey(from) });

/** Returns a key or prefix up to and including its last slash. @param {string} key */
export const folderOf = (key) => key.slice(0, key.lastIndexOf('/') + 1);

/** Renders links to a folder and to the folders that contain it. @param {string} folder */
export function breadcrumbs(folder) {
  const links = [...folder.matchAll(/[^/]*\//g)].map(({ 0: part, index }) => html` <a class="name" @click=${focusView}
    href=${listAddress(folder.slice(0, index + part.length))}>${escapeKey(part)}</a>`);
  return html`<nav class="path" aria-label="Path"><a href=${listAddress('')} @click=${focusView}>Keys</a>${links.length ? ' ›' : ''}${links}</nav>`;
}

/**
 * Renders the start of a value on one line.
 * @param {string} start the first bytes of the value
 * @param {number} size of the whole value
 */
export function preview(start, size) {
  const truncated = size > start.length, shown = asText(start, truncated);
  if (!shown) return html`<span class="quiet">${size ? 'binary' : 'empty'}</span>`;
  return html`<code>${shown.replace(/\r?\n\s*/g, ' ')}${truncated ? '…' : ''}</code>`;
}

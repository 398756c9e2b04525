// The keyboard. Keys without Ctrl or the like can be switched off, because some people dictate or press them by
// accident.

import { html } from './html.js';
import { views } from './route.js';
import { fill } from './search.js';

const off = 'conch-keys-off';
const allowed = () => !localStorage.getItem(off);

/** What the foot of the page says about keys. */
export const keys = () => html`<span class="keys"><kbd>/</kbd> search, <kbd>1</kbd>–<kbd>8</kbd> views, <kbd>j</kbd> <kbd>k</kbd> next/previous row,
  <kbd>Enter</kbd> open, <kbd>b</kbd> break the selected holder, <kbd>Esc</kbd> back</span>
  <label class="keys"><input type="checkbox" .checked=${allowed()} @change=${(/** @type {Event} */ e) => {
    if (/** @type {HTMLInputElement} */ (e.target).checked) localStorage.removeItem(off);
    else localStorage.setItem(off, '1');
  }}> Keyboard shortcuts</label>`;

/** Opens the Break dialog for the selected row or, without a selection, for the only holder. Of several holders, it selects the first. */
function breakSelected() {
  const scope = document.activeElement?.closest('main tbody tr') ?? document;
  const buttons = /** @type {NodeListOf<HTMLElement>} */ (scope.querySelectorAll('[data-break]'));
  if (buttons.length === 1) buttons[0].click();
  else buttons[0]?.focus();
}

/**
 * Listens to the keyboard.
 * @param {{ back: () => string, draw: () => void }} page back is where Esc leads
 */
export function singleKeys({ back, draw }) {
  addEventListener('keydown', (e) => {
    const at = /** @type {HTMLElement} */ (e.target);
    if (document.querySelector('dialog[open]') || e.ctrlKey || e.metaKey || e.altKey) return;
    if (e.key === 'Escape') {
      if (at.matches('[type=search]')) at.blur();
      location.hash = back();
      fill();
      draw();
    }
    if (!allowed() || at.matches('input, textarea, select')) return;
    const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('main tbody tr')].map((r) => r.querySelector('a[href], button')).filter((x) => x));
    const i = rows.findIndex((r) => r.closest('tr')?.contains(document.activeElement));
    if (/^[1-8]$/.test(e.key)) location.hash = `#/${views[Number(e.key) - 1]}`;
    if (e.key === '/') {
      e.preventDefault();
      /** @type {HTMLElement | null} */ (document.querySelector('.filters input') ?? document.getElementById('search'))?.focus();
    }
    if (e.key === 'j') rows[Math.min(i + 1, rows.length - 1)]?.focus();
    if (e.key === 'k') rows[Math.max(i - 1, 0)]?.focus();
    if (e.key === 'b') {
      e.preventDefault(); // or it is typed into the dialog
      breakSelected();
    }
  });
}

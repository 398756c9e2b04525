// Views whose scripts load when they are first opened, which keeps the first load small.

/** @import { OnDemandView } from './types.js' */
import { html } from './html.js';

/** @type {Record<string, () => Promise<OnDemandView>>} */
const loaders = {
  jobs: () => import('./jobs.js'), job: () => import('./job.js'), keys: () => import('./keylist.js'), key: () => import('./keydetail.js'),
  audit: () => import('./audit.js'),
};

/** Browsers cache a failed import until the page is reloaded. @type {OnDemandView} */
const failed = { draw: () => html`<p class="red" role="alert">This view failed to load. Reload the page.</p>`, streamRequest: () => ({ view: 'cluster' }) };

/** @type {Map<string, OnDemandView>} */
const loaded = new Map();

/** @param {string} name */
export async function loadView(name) {
  if (loaders[name]) loaded.set(name, await loaders[name]().catch(() => failed));
}

/** @param {string} name */
export const onDemandView = (name) => loaded.get(name);

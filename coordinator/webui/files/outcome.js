// The message about the last action. It describes the action's effect while the view shows that effect. If the view never does, as
// in a list or on another page, it says only how the request has ended.

/** @import { Route, View } from './types.js' */
import { html } from './html.js';

/** How long the stream may take to show the effect of an action. */
const maxLagMillis = 2000;

/** @type {{ route: Route, result: string, describe?: (v: View) => string, pendingUntil: number } | undefined} */
let outcome;

/**
 * Sets the message.
 * @param {Route} route where the action was taken
 * @param {string} result says how the request has ended, and names its subject
 * @param {(v: View) => string} [describe] says what the action has done, or returns '' if the view does not show that
 */
export function reportOutcome(route, result, describe) {
  outcome = { route, result, describe, pendingUntil: performance.now() + maxLagMillis };
}

export function forgetOutcome() {
  outcome = undefined;
}

/** Returns the message, or ''. A description that has become untrue never returns, because another action would be the cause. @param {View} v */
function outcomeText(v) {
  if (!outcome) return '';
  const { route, result, describe, pendingUntil } = outcome;
  if (!describe || route.view !== v.route.view || route.name !== v.route.name) return result;
  const text = describe(v);
  if (text) outcome.pendingUntil = 0;
  else if (!pendingUntil) forgetOutcome();
  else if (performance.now() > pendingUntil) return result;
  return text;
}

/** @param {View} v */
export const outcomeMessage = (v) => html`<p class="outcome" role="status">${outcomeText(v)}</p>`;

// The message about the last action. It appears only in the view in which the action was taken, and only while it is true.

/** @import { Route, View } from './types.js' */

/** How long the stream may take to show the effect of an action. */
const maxLagMillis = 5000;

/** @type {{ route: Route, describe: (v: View) => string, pendingUntil: number } | undefined} */
let outcome;

/**
 * Sets the message.
 * @param {Route} route where the action was taken
 * @param {(v: View) => string} describe returns the message, or '' if the view does not show the action's effect
 */
export function reportOutcome(route, describe) {
  outcome = { route, describe, pendingUntil: performance.now() + maxLagMillis };
}

export function forgetOutcome() {
  outcome = undefined;
}

/** Returns the message, or ''. A message that has become untrue never returns, because another action would be the cause. @param {View} v */
export function outcomeText(v) {
  if (outcome?.route.view !== v.route.view || outcome.route.name !== v.route.name) return '';
  const text = outcome.describe(v);
  if (text) outcome.pendingUntil = 0;
  else if (performance.now() > outcome.pendingUntil) forgetOutcome();
  return text;
}

// One call of lock or elect.

import { acquire } from "./acquire.mjs";
import { Claim, runWhileHeld } from "./claim.mjs";
import { ClaimOptions } from "./options.mjs";

/** @import { Core } from "./core.mjs" */

/**
 * Returns the result of the caller's function, or the claim if there is no function.
 * @param {Core} core @param {"locks" | "elections"} kind @param {string} name
 * @param {any[]} rest The arguments after the name.
 * @returns {Promise<any>}
 */
export async function take(core, kind, name, rest) {
  const work = typeof rest.at(-1) === "function" ? rest.pop() : undefined;
  const hold = await acquire(core, new ClaimOptions(kind, name, rest[0] ?? {}));
  return work ? runWhileHeld(hold, work) : new Claim(hold);
}

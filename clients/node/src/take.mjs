// One call of lock or elect.

import { acquire } from "./acquire.mjs";
import { splitArguments } from "./arguments.mjs";
import { Claim, runWhileHeld } from "./claim.mjs";
import { ClaimOptions } from "./options.mjs";
import { reportingOutcome } from "./term-reason.mjs";

/** @import { Core } from "./core.mjs" */

/**
 * Returns the result of the caller's function, or the claim if there is no function.
 * @param {Core} core @param {"locks" | "elections"} kind @param {string} name
 * @param {unknown[]} rest The arguments after the name.
 * @returns {Promise<any>}
 */
export async function take(core, kind, name, rest) {
  const { options, work } = splitArguments(name, rest);
  const checked = new ClaimOptions(kind, name, options);
  return core.call(checked.signal, (signal) =>
    acquire(core, checked, signal, (hold) => {
      if (!work) return new Claim(hold);
      return runWhileHeld(hold, kind === "locks" ? work : (leader) => reportingOutcome(hold, () => work(leader), signal));
    }),
  );
}

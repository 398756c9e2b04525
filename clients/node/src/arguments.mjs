// Checks of the arguments of public functions. A misplaced argument must throw, because ignoring it could leave a lock held.

import { types } from "node:util";
import { invalid } from "./errors.mjs";

/** Returns a word for the type of a value, also if the value is from another realm, as under Jest. @param {unknown} value */
function typeName(value) {
  if (value === null) return "null";
  if (typeof value !== "object") return typeof value;
  if ("then" in value) return "Promise";
  if ("aborted" in value && "addEventListener" in value) return "AbortSignal";
  const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
  return tag === "Object" ? "object" : tag;
}

/** @param {string} what @param {unknown} value */
export function checkString(what, value) {
  if (typeof value !== "string") throw new TypeError(`${what} is ${typeName(value)}, not a string`);
}

/** Checks a function that is to run under a lock. @param {string} name @param {string} role @param {unknown} work */
export function checkWork(name, role, work) {
  if (typeof work !== "function") throw new TypeError(`${name}: the ${role} is ${typeName(work)}, not a function`);
  if (types.isGeneratorFunction(work)) {
    throw new TypeError(`${name}: the ${role} is a generator function, so calling it runs nothing: pass an ordinary or async function`);
  }
}

/**
 * Checks that options are an object with known properties of the right types. A property may be null or undefined.
 * @param {string} name @param {unknown} options
 * @param {Record<string, string>} known The type of each option, as typeName returns it; "any" if it is checked elsewhere.
 */
export function checkOptions(name, options, known) {
  const type = typeName(options);
  if (type === "Promise") throw new TypeError(`${name}: got a Promise in place of the options: pass a function itself, not its result`);
  if (type !== "object") throw new TypeError(`${name}: the options are ${type}, not an object`);
  for (const [option, value] of Object.entries(/** @type {object} */ (options))) {
    if (!Object.hasOwn(known, option)) throw invalid(name, `there is no option ${option}`);
    if (value === undefined || value === null || known[option] === "any" || typeName(value) === known[option]) continue;
    throw new TypeError(`${name}: ${option} must be of the type ${known[option]}, got ${typeName(value)}`);
  }
}

/**
 * Splits the arguments after a name into optional options and an optional final function.
 * @param {string} name @param {unknown[]} rest
 * @returns {{ options: any, work?: (...args: any[]) => unknown }}
 */
export function splitArguments(name, rest) {
  const [first, second] = rest;
  if (rest.length > 2 || (rest.length === 2 && typeof first === "function")) {
    throw new TypeError(`${name}: the function must be the last argument: pass (name, options, function)`);
  }
  if (rest.length < 2 && typeof first !== "function") return { options: first === undefined ? {} : first };
  const work = rest.length === 2 ? second : first;
  checkWork(name, "last argument", work);
  return { options: rest.length === 2 ? (first ?? {}) : {}, work: /** @type {() => unknown} */ (work) };
}

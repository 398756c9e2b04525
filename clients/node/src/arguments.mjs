// Checks of the arguments of public functions. A misplaced argument must throw, because ignoring it could leave a lock held.

import { types } from "node:util";
import { invalid } from "./errors.mjs";

/** Returns a word for the type of a value, also if the value is from another realm, as under Jest. @param {unknown} value */
export function typeName(value) {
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
 * Converts a value whose meaning is clear to a type, such as a number from an environment variable. It returns other values unchanged.
 * @param {any} value @param {string} type
 */
function convert(value, type) {
  const isText = typeof value === "string";
  if (type === "boolean") return isText && /^\s*(false|f|no|n|off|0)\s*$/i.test(value) ? value : Boolean(value);
  if (type === "number" && isText && value.trim() && !Number.isNaN(Number(value))) return Number(value);
  if (type === "string") return value instanceof URL || types.isDate(value) ? value.toJSON() : value;
  return value === false || value === "" ? undefined : value; // from condition && value, or from an empty variable
}

/**
 * Checks options, and returns them as a plain object with the given types. It includes inherited options, so an AbortController
 * stands for { signal }. Except for the type "any", null is the same as undefined.
 * @param {string} name @param {any} options
 * @param {Record<string, string>} known The type of each option, as typeName returns it; "any" if it is checked elsewhere.
 * @returns {any}
 */
export function readOptions(name, options, known) {
  if (options === undefined || options === null || options === false || options === "") return {};
  const type = typeName(options);
  if (type === "Promise") throw new TypeError(`${name}: got a Promise in place of the options: pass a function itself, not its result`);
  if (!["object", "Module", "AbortController"].includes(type)) throw new TypeError(`${name}: the options are ${type}, not an object`);
  const unknown = Object.keys(options).find((key) => !Object.hasOwn(known, key));
  if (unknown !== undefined) throw invalid(name, `there is no option ${unknown}`);
  /** @type {Record<string, unknown>} */
  const checked = {};
  for (const [option, wanted] of Object.entries(known)) {
    const given = options[option];
    if (given === undefined || (given === null && wanted !== "any")) continue;
    const value = wanted === "any" ? given : convert(given, wanted);
    if (value !== undefined && wanted !== "any" && typeName(value) !== wanted) {
      throw new TypeError(`${name}: ${option} must be of the type ${wanted}, got ${typeName(given)}`);
    }
    checked[option] = value;
  }
  return checked;
}

/**
 * Reports whether a function was called as in names.map(client.lock), which passes an index and the array after the name.
 * @param {unknown} name @param {unknown[]} rest
 */
export function isMapCallback(name, rest) {
  const [index, array] = rest;
  return rest.length === 2 && typeof index === "number" && Array.isArray(array) && array[index] === name;
}

/**
 * Splits the arguments after a name into optional options and an optional final function.
 * @param {string} name @param {unknown[]} rest
 * @returns {{ options: any, work?: (...args: any[]) => unknown }}
 */
export function splitArguments(name, rest) {
  if (isMapCallback(name, rest)) return { options: undefined };
  const given = rest.filter((argument) => argument !== undefined && argument !== null); // a wrapper passes on what it did not get
  const [first, second] = given;
  if (given.length > 2 || (given.length === 2 && typeof first === "function")) {
    throw new TypeError(`${name}: the function must be the last argument: pass (name, options, function)`);
  }
  if (given.length < 2 && typeof first !== "function") return { options: first };
  const work = given.length === 2 ? second : first;
  checkWork(name, "last argument", work);
  return { options: given.length === 2 ? first : undefined, work: /** @type {() => unknown} */ (work) };
}

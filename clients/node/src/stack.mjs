// Shows in the log where a function of the user has failed.

import { inspect } from "node:util";
import { causesOf } from "./cancellation.mjs";

/** Omits the properties of an error, because those of an HTTP or database client may contain secrets. @param {any} error */
const ownStackOf = (error) => (typeof error?.stack === "string" ? error.stack : inspect(error, { depth: -1 }));

/** Returns the lines that follow a message: the stacks of an error and its causes, or nothing for another value. @param {any} error */
export function stackLinesOf(error) {
  if (typeof error?.stack !== "string") return "";
  const errors = [...causesOf(error)].flatMap((cause) => [cause, ...(Array.isArray(cause.errors) ? cause.errors : [])]);
  return `\n${errors.map(ownStackOf).join("\nCaused by: ")}`;
}

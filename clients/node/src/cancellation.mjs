// Tells from an error whether a cancellation has ended the work, and when that cancellation happened.

import { now } from "./clock.mjs";

/** When work was cancelled, by the reason of the cancellation or by the error that it caused. @type {WeakMap<object, number>} */
const cancelledAtByError = new WeakMap();

/** The names of the errors of an aborted signal. The client may never have seen that signal. */
const abortNames = ["AbortError", "TimeoutError"];

/** Reports whether exec or execSync has killed its child, as after a timeout. @param {any} error */
const isFromKilledChild = (error) => error.killed === true || (error.code === "ETIMEDOUT" && String(error.syscall).startsWith("spawnSync"));

/** Reports whether an error or one of its causes says that a child process was killed. @param {unknown} error */
export const hasKilledChild = (error) => causesOf(error).values().some(isFromKilledChild);

/** Returns an error with its chain of causes. If await using throws too, its error is wrapped. @param {any} error */
export function causesOf(error) {
  const causes = new Set();
  for (let next = error; next && !causes.has(next); next = next.name === "SuppressedError" ? next.error : next.cause) {
    causes.add(next);
  }
  return causes;
}

/** Notes that an error stands for a cancellation, for the other locks whose work it ends. @param {unknown} error @param {number} time */
export function markCancellation(error, time) {
  if (error && typeof error === "object") cancelledAtByError.set(error, time);
}

/** Returns when the cancellation happened that has caused an error, or -Infinity if there was none. @param {unknown} error */
export function cancellationTimeOf(error) {
  const causes = [...causesOf(error)];
  const times = causes.flatMap((cause) => cancelledAtByError.get(cause) ?? []);
  if (times.length) return Math.max(...times);
  return causes.some((cause) => abortNames.includes(cause.name) || isFromKilledChild(cause)) ? now() : -Infinity;
}

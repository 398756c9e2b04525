// Converts the schedule of a once-per-period job to the fields of PlanRun.

import { invalid } from "./errors.mjs";

/** @import { CronOptions, OnceOptions } from "./types.mjs" */

const hourMs = 3_600_000;
const maxEveryMs = 366 * 24 * hourMs;
const maxAttempts = 2 ** 30; // as the cluster allows

/** Returns the usual name of a time zone, or of this machine's zone, if Intl knows one. @param {string} [timeZone] */
function resolveZoneName(timeZone) {
  try {
    const name = new Intl.DateTimeFormat("en-US", { timeZone }).resolvedOptions().timeZone;
    return /^([A-Z]+|[A-Za-z]+\/.+)$/.test(name) && name !== "Etc/Unknown" ? name : undefined;
  } catch {
    return undefined; // the cluster may still know the zone
  }
}

/**
 * Returns the name of this machine's zone, unless Date has other offsets. Intl reads TZ=PST as Los Angeles, but the clock shows UTC.
 */
function machineZoneName() {
  const timeZone = resolveZoneName();
  const format = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  const agrees = [Date.now(), Date.now() + maxEveryMs / 2].every(
    (t) => (parseOffsetMinutes(format.format(t).split("GMT")[1]) ?? 0) === -new Date(t).getTimezoneOffset(),
  );
  return agrees ? timeZone : undefined;
}

/** Returns the name of the time zone that conch once --cron would use on this machine. @param {string} name */
function defaultCronZone(name) {
  if (process.env.CRON_TZ) return process.env.CRON_TZ;
  const variable = process.env.TZ?.replace(/^:/, "").replace(/^\/.*zoneinfo\//, "");
  if (variable === "" || variable === "UTC0") return "UTC";
  if (variable && !variable.startsWith("/")) return variable;
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  if (timeZone && timeZone !== "Etc/Unknown") return timeZone;
  throw invalid(name, "this machine's time zone has no name, which cron needs: set timeZone, such as Europe/Rome");
}

/**
 * Returns the fields for an offset from UTC. The cluster has a zone for each whole hour. The rest of the offset moves atMs, which
 * yields the same periods.
 * @param {number} atMs @param {number} offsetMinutes
 */
function offsetFields(atMs, offsetMinutes) {
  const atUtcMs = atMs - offsetMinutes * 60_000;
  const hours = Math.max(Math.floor(offsetMinutes / 60), Math.ceil(-atUtcMs / hourMs));
  const tz = hours ? `Etc/GMT${hours > 0 ? "-" : "+"}${Math.abs(hours)}` : "UTC"; // these names have the opposite sign
  return { atMs: atUtcMs + hours * hourMs, tz };
}

/** @param {string} name @param {Partial<OnceOptions>} options */
function periodFields(name, { everyMs = NaN, at = "00:00", timeZone }) {
  if (!(Number.isInteger(everyMs) && everyMs >= 1000 && everyMs <= maxEveryMs)) {
    throw invalid(name, `everyMs must be a whole number of milliseconds between 1 s and 366 days, got ${everyMs}`);
  }
  const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(at) ?? [];
  if (!hours) throw invalid(name, `at must be a time of day such as 02:30, got ${JSON.stringify(at)}`);
  const atMs = Number(hours) * hourMs + Number(minutes) * 60_000;
  const offsetMinutes = timeZone && parseOffsetMinutes(timeZone);
  const hasOffset = typeof offsetMinutes === "number";
  if (everyMs <= hourMs && (hasOffset || !timeZone)) return { everyMs, atMs, tz: "UTC" }; // such periods ignore the time zone
  if (hasOffset) return { everyMs, ...offsetFields(atMs, offsetMinutes) };
  const tz = timeZone ? (resolveZoneName(timeZone) ?? timeZone) : machineZoneName();
  return tz ? { everyMs, atMs, tz } : { everyMs, ...offsetFields(atMs, -new Date().getTimezoneOffset()) };
}

/** Returns undefined unless the text is an offset such as +05:30. @param {string} text */
function parseOffsetMinutes(text) {
  const [, sign, hours, minutes = 0] = /^([+-])(\d\d)(?::?([0-5]\d))?$/.exec(text) ?? [];
  return sign ? (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) : undefined;
}

/** Checks the options, and returns them as fields of PlanRun. @param {string} name @param {Partial<OnceOptions & CronOptions>} options */
export function scheduleFields(name, options) {
  const { cron, everyMs, at, timeZone, graceMs, attempts, retry } = options;
  if (graceMs !== undefined && !(graceMs >= 1000 && graceMs <= maxEveryMs)) {
    throw invalid(name, `graceMs must be between 1 s and 366 days, got ${graceMs}`);
  }
  if (attempts !== undefined && !(Number.isInteger(attempts) && attempts >= 1 && attempts <= maxAttempts)) {
    throw invalid(name, `attempts must be a whole number between 1 and ${maxAttempts}, got ${attempts}`);
  }
  if (cron && (everyMs ?? at) !== undefined) throw invalid(name, "cron defines the whole schedule: remove everyMs and at");
  if (cron === "") throw invalid(name, "cron is empty: give an expression such as 30 2 * * *");
  if (timeZone !== undefined && !(timeZone && typeof timeZone === "string")) {
    throw invalid(name, `unknown time zone ${JSON.stringify(timeZone)}: use a name such as Europe/Rome`);
  }
  const periods = cron ? { cron, tz: timeZone ?? defaultCronZone(name) } : periodFields(name, options);
  return { ...periods, graceMs: graceMs && Math.ceil(graceMs), attempts, retry };
}

const maxDefaultGraceMs = 600_000;

/**
 * Returns how long a call waits for an unavailable cluster: the grace time, or by default at most half a period.
 * @param {{ cron?: string, everyMs?: number, graceMs?: number }} options
 */
export function outageWaitMs({ cron, everyMs = maxEveryMs, graceMs }) {
  if (graceMs) return Math.min(graceMs, everyMs);
  if (cron && !/^\s*(@|\d+\s)/.test(cron)) return 30_000; // a schedule with several minutes may be due every minute
  return Math.min(everyMs / 2, maxDefaultGraceMs);
}

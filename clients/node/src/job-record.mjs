// The stored history of a once-per-period job, in the format of the Go package sdk/once.
// Times are Unix milliseconds, and durations are milliseconds.

import { invalid, messageOf } from "./errors.mjs";
import { Schedule, dayMs, hourMs, maxEveryMs } from "./schedule.mjs";

const maxRuns = 50; // in a record
const maxCounted = 2000; // periods that a count across a schedule change visits
const runTimes = ["begin", "end", "started", "ended", "called"]; // the fields of a run that are times

/**
 * Counts the periods between two runs. If their schedules differ, it returns the lowest count for any time of the change.
 * A number in place of a schedule is the length of periods whose times are unknown.
 * @param {Schedule | number} old @param {Schedule | number} current @param {number} start @param {number} end
 */
function countMissed(old, current, start, end) {
  const longer = Math.max(...[old, current].map((periods) => (typeof periods === "number" ? periods : periods.every)));
  const longPeriods = Math.max(0, Math.floor((end - start) / longer));
  if (typeof current === "number") return longPeriods;
  if (typeof old === "number") return Math.min(longPeriods, current.countBetween(start, end));
  if (old.every === current.every && old.at === current.at) return current.countBetween(start, end);
  let [oldDue, currentDue] = [start, current.period(start - 1).end];
  let [unchanged, changed] = [0, 0]; // the lowest counts so far, if the change is still to come and if it has happened
  for (let i = 0; i < maxCounted; i++) {
    const due = Math.min(oldDue, currentDue);
    if (due >= end) break;
    if (oldDue === due) [unchanged, oldDue] = [unchanged + 1, old.period(due).end];
    if (currentDue === due) [changed, currentDue] = [Math.min(changed + 1, unchanged), current.period(due).end];
  }
  return changed;
}

/** Returns the latest failure of a run's period, for the attempt that takes the place of the run. @param {Record<string, any>} run */
function failureReplaced({ host = "", started, ended = null, exit = null, stderr, replaced }) {
  const hasFailed = exit === null ? ended === null : exit !== 0;
  return hasFailed ? { host, started: new Date(started), exit, stderr } : replaced;
}

/** The run history of a job, as stored in the key once/NAME. It keeps the fields that it does not know. */
export class JobRecord {
  /** As in the record, but with their times as numbers. @type {Record<string, any>[]} */
  runs = [];
  /** Stored after the runs, as an entry with an empty period. @type {Record<string, any> | undefined} */
  #pause;
  #fields;
  #every;
  #at; // undefined: each period starts with its run, as under sdk/gocron

  /**
   * Parses a record. A value that another program wrote is an error, so that a run never overwrites it.
   * @param {string} key @param {string} text
   */
  constructor(key, text) {
    try {
      const fields = JSON.parse(text || "{}") ?? {};
      if (typeof fields !== "object" || Array.isArray(fields)) throw new Error("it is not a JSON object");
      const entries = (fields.runs ?? []).map(JobRecord.#parseRun);
      const every = fields.every_ms ?? 0;
      const at = fields.at_ms ?? undefined;
      const empty = every === 0 && !entries.length && Object.keys(fields).every((field) => ["runs", "every_ms", "version"].includes(field));
      if (!empty && !(Number.isInteger(every) && every > 0 && every <= 100 * maxEveryMs)) {
        throw new Error(`every_ms ${every} is not a valid period`);
      }
      if (at !== undefined && !(Number.isInteger(at) && at >= 0 && at < dayMs)) throw new Error(`at_ms ${at} is not a valid time of day`);
      this.#fields = fields;
      this.#every = every;
      this.#at = at;
      for (const entry of entries) this.#addEntry(entry);
    } catch (e) {
      throw invalid(`key ${key}`, `not a job record: ${messageOf(e)}; delete the key with conch kv del`);
    }
  }

  /** @param {Record<string, any>} stored */
  static #parseRun(stored) {
    /** @type {Record<string, any>} */
    const run = { missed: 0, attempt: 0, ...stored };
    for (const field of runTimes.filter((f) => run[f] || ["begin", "end", "started"].includes(f))) {
      run[field] = /^\d{4}-\d\d-\d\dT/.test(run[field]) ? Date.parse(run[field]) : NaN;
      if (Number.isNaN(run[field])) throw new Error(`${field} ${JSON.stringify(stored[field])} is not an RFC 3339 time`);
    }
    return run;
  }

  /** @param {Record<string, any>} entry */
  #addEntry(entry) {
    if (entry.begin === entry.end) {
      this.#pause = entry;
      return;
    }
    if (this.#pause) {
      // a caller that does not know pauses has counted the paused periods as missed
      const missed = Math.min(entry.missed, Math.max(0, Math.floor((entry.begin - this.pausedUntil) / this.#every)));
      Object.assign(entry, { paused: entry.missed - missed, missed: missed + this.#pause.missed });
      this.#pause = undefined;
    }
    this.runs.push(entry);
  }

  /** When the pause ends; -Infinity if there is none. */
  get pausedUntil() {
    return this.#pause ? Math.max(this.#pause.end, this.#pause.ended ?? 0) : -Infinity;
  }

  encode() {
    const times = (/** @type {Record<string, any>} */ run) =>
      runTimes.filter((f) => typeof run[f] === "number").map((f) => [f, new Date(run[f])]);
    // Callers that do not know pauses take the pause for the last run, and must not repeat the real one.
    const end = Math.max(this.#pause?.end, (this.runs.at(-1)?.begin ?? -Infinity) + 1);
    const runs = this.runs
      .concat(this.#pause ? { ...this.#pause, begin: end, end } : [])
      .map((run) => ({ ...run, ...Object.fromEntries(times(run)) }));
    return JSON.stringify({ ...this.#fields, version: 2, every_ms: this.#every, at_ms: this.#at, runs });
  }

  /** Records a run, and replaces any earlier attempt in the same period. @param {Schedule} schedule @param {Record<string, any>} run */
  put(schedule, run) {
    [this.#every, this.#at] = [schedule.every, schedule.at];
    if (this.runs.at(-1)?.begin === run.begin) {
      const last = this.runs.length - 1;
      this.runs[last] = { ...run, replaced: failureReplaced(this.runs[last]) };
      return;
    }
    this.runs = [...this.runs, run].slice(-maxRuns);
    this.#pause = run.started < this.pausedUntil ? { ...this.#pause, missed: 0 } : undefined;
  }

  /**
   * Returns the run that a call at t may start, or undefined if the job already ran in that period.
   * @param {Schedule} schedule @param {number} t @param {boolean} retry
   * @returns {Record<string, any> | undefined}
   */
  nextRun(schedule, t, retry) {
    const period = schedule.period(t);
    const last = this.runs.at(-1);
    if (!last) return { ...period, missed: 0, attempt: 1 };
    // Even under a changed schedule, a period that has had the run gets no second one.
    const end = last.started >= period.begin ? last.end : Math.min(last.end, this.#earliestBegin(schedule, last.begin));
    if (period.begin >= end) {
      const skipped = countMissed(this.#periodsOf(last, schedule.zone), schedule, last.end, period.begin);
      // Of the skipped periods, those that overlap the pause were not missed.
      const missed = this.#pause ? Math.min(skipped, this.#pause.missed + schedule.countBetween(this.pausedUntil, period.begin)) : skipped;
      return { ...period, missed, paused: skipped - missed, attempt: 1 };
    }
    if (!retry || last.exit === 0 || last.done || t >= last.end) return undefined;
    return { begin: last.begin, end: last.end, missed: last.missed, paused: last.paused, attempt: last.attempt + 1 };
  }

  /**
   * Reconstructs the schedule of a run, or only the length of its period. The record has every and at only for the last run.
   * @param {Record<string, any>} run @param {Intl.DateTimeFormat | undefined} zone
   * @returns {Schedule | number}
   */
  #periodsOf(run, zone) {
    const length = run.end - run.begin;
    const daylightSaving = this.#every > hourMs ? hourMs : 0;
    if (run !== this.runs.at(-1) && length > 0 && Math.abs(length - this.#every) > daylightSaving) return length;
    return this.#at === undefined ? this.#every : new Schedule(this.#every, this.#at, zone);
  }

  /**
   * Returns when the next period may start after a schedule change, or Infinity if it must wait for the last period's end.
   * @param {Schedule} schedule @param {number} begin The start of the last period.
   */
  #earliestBegin(schedule, begin) {
    if (schedule.every < this.#every) return begin + schedule.every;
    if (schedule.every > this.#every || this.#at === undefined) return Infinity;
    if (schedule.at !== this.#at) return begin + Math.ceil(schedule.every / 2);
    // The time zone has changed. Machines that always differ in their zones may cause only one extra run in seven.
    const steady = this.runs
      .slice(-7)
      .every((run, i, runs) => !i || run.begin - runs[i - 1].begin >= this.#every - Math.min(hourMs, this.#every / 8));
    return steady && schedule.period(begin).begin !== begin ? begin + Math.floor(schedule.every / 2) + 1 : Infinity;
  }

  /**
   * Adjusts the runs to the cluster's clock.
   * @param {Intl.DateTimeFormat | undefined} zone
   * @param {number} time What that clock shows.
   * @param {number} moved The sum of its corrections.
   */
  correct(zone, time, moved) {
    const schedule = new Schedule(this.#every, this.#at ?? 0, zone);
    const changed = new Set();
    for (const run of this.runs) {
      const located = JobRecord.#locate(run, schedule, moved - (run.moved_ms ?? 0), time);
      if (!located) continue;
      const [counted, ran] = located;
      run.called ??= run.started;
      run.moved_ms = (run.moved_ms ?? 0) + ran - counted;
      for (const field of ["begin", "end", "started", "ended"]) if (typeof run[field] === "number") run[field] += ran - counted;
      if (this.#periodsOf(run, zone) instanceof Schedule) Object.assign(run, schedule.period(ran));
      changed.add(run);
    }
    if (changed.size && this.#at !== undefined) this.#recount(zone, changed);
  }

  /**
   * Returns the time that a run was counted for and the time when it really ran, or undefined if it stays where it is.
   * @param {Record<string, any>} run @param {Schedule} schedule @param {number} correction @param {number} time
   * @returns {[number, number] | undefined}
   */
  static #locate({ started, called }, schedule, correction, time) {
    const future = time + Math.max(10_000, schedule.maxSkew);
    const latest = started + correction;
    if (!called) return latest <= future && future < started ? [started, latest] : undefined; // the writer did not know the cluster's clock
    const counted = schedule.callTime(called, started);
    const offset = called - latest;
    // No correction explains this case, but no run is in the future.
    if (called <= future && future < Math.min(started, latest)) return [counted, called];
    if (correction === 0 || (correction > 0 && (offset > schedule.maxSkew || Math.abs(offset) >= Math.abs(called - started)))) {
      return undefined; // the cluster's clock was right, and perhaps no node ran for a while
    }
    return [counted, offset > schedule.maxSkew ? counted + correction : called];
  }

  /**
   * Counts the missed periods around the changed runs again, and keeps the last run of each period.
   * @param {Intl.DateTimeFormat | undefined} zone @param {Set<Record<string, any>>} changed
   */
  #recount(zone, changed) {
    /** @type {Record<string, any>[]} */
    const runs = [];
    for (const run of this.runs) {
      const earlier = runs.at(-1);
      if (earlier && earlier.begin === run.begin) {
        runs.pop();
        Object.assign(run, { missed: earlier.missed, paused: earlier.paused, attempt: earlier.attempt + 1 });
      } else if (earlier && (changed.has(earlier) || changed.has(run))) {
        const skipped = countMissed(this.#periodsOf(earlier, zone), this.#periodsOf(run, zone), earlier.end, run.begin);
        run.missed = Math.max(0, skipped - (run.paused ?? 0));
      }
      runs.push(run);
    }
    this.runs = runs;
  }
}

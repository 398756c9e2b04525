// The types of the public API.

/** @import { Claim } from "./claim.mjs" */
/** @import { ConchError } from "./errors.mjs" */

/**
 * @typedef {object} Options
 * @property {number} [waitMs] For how long to wait; 0: not at all. Without it, the call waits for ever, also through an outage.
 * @property {number} [ttlMs] For how long the cluster keeps the claim of a silent process; 10,000 without it.
 * @property {AbortSignal} [signal] Ends the waiting. What is held stays held.
 * @property {Record<string, string>} [labels] Shown to operators and waiters, in addition to host, pid, user and cmd.
 * @property {number} [lockDelayMs] How long the lock stays unavailable if it is lost instead of released.
 * @property {number} [atLeastMs] Minimum hold time. Nobody else gets the lock for this long, even after an earlier release.
 * @property {number} [atMostMs] Maximum hold time. The lock is then lost with the code CLAIM_EXPIRED.
 */
/**
 * @typedef {object} ModeOptions
 * @property {boolean} [shared] Other callers that pass shared hold the lock at the same time.
 * @property {string[]} [or] Acquires the first free lock of the name and these names. The claim's name says which.
 * @property {string[]} [and] Acquires these locks too, atomically and with one token.
 * @property {Claim[]} [under] The locks that the caller keeps while it waits. A wait that could never end because of them throws a
 *   ConchError with the code DEADLOCK, and the request passes the waiters that they block.
 * @property {number} [capacity] Makes the lock a semaphore with this many permits in total.
 * @property {number} [permits] How many of the semaphore's permits to acquire; 1 by default.
 */
/** @typedef {Options & ModeOptions} LockOptions */
/**
 * @typedef {object} CandidateOptions
 * @property {string} [value] All clients can read the value of a leader.
 * @property {number} [priority] From -1000 to 1000. Candidates with a higher priority are elected first.
 * @property {boolean} [preempt] Replaces a leader that has a lower priority.
 * @property {number} [tenureMs] For how long this leader cannot be preempted.
 * @property {number} [agingMs] How much waiting counts as one priority point; 60,000 by default, and the same for all candidates.
 */
/** @typedef {Options & CandidateOptions} ElectOptions */
/**
 * @typedef {object} Predecessor Describes how the previous holder of a lock, or the previous leader of an election, ended.
 * @property {number} token
 * @property {string} session
 * @property {string} ended One of released, transferred, closed, expired, ended and broken.
 * @property {string} value The last value that the holder set, with invalid UTF-8 replaced.
 * @property {string} reason The operator's reason, if an operator ended the hold.
 * @property {string} by That operator's name, as reported by the operator's client.
 * @property {string} byIdentity That operator's authenticated identity, if it is known.
 */
/** @typedef {{ session: string, value: string, priority: number, labels: Record<string, string> }} Candidate */
/**
 * Waits for a claim. It is held while work runs, whose result is returned; without work, until its release.
 * @template {Options} O
 * @typedef {{
 *   (name: string, options?: O): Promise<Claim>;
 *   <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
 * }} Take
 */
/**
 * @typedef {{
 *   <T>(name: string, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: ElectOptions, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 * }} Lead
 */
/**
 * @typedef {object} ScheduleOptions
 * @property {number} everyMs The length of a period, from 1 s to 366 days.
 * @property {string} [at] The time of day at which a period starts, as HH:MM; 00:00 by default.
 * @property {string} [timeZone] The time zone of cron, and of at for periods over one hour, such as Europe/Rome. The default is the zone
 *   of this machine, or CRON_TZ with cron.
 * @property {number} [graceMs] The job is reported as late if no run has started this long after its due time.
 * @property {number} [attempts] Is retry, but with at most this many runs in a period, on all machines together.
 * @property {boolean} [retry] Reruns a failed job, here or on another machine, until it succeeds or the period ends.
 */
/** @typedef {ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">} OnceOptions */
/**
 * cron gives the due times, such as "30 2 * * 1-5", and each starts a period. cron, graceMs and attempts need nodes of version 1.2.
 * @typedef {{ cron: string } & Omit<OnceOptions, "everyMs" | "at">} CronOptions
 */
/**
 * @typedef {object} JobRun A run of a once-per-period job.
 * @property {Date} begin The start of the period.
 * @property {Date} end The start of the next period.
 * @property {number} attempt Numbers the runs within the period, starting at 1.
 * @property {number} missed How many periods had no run between the previous run and this one.
 * @property {string} host
 * @property {Date} started
 * @property {number} [exit] The exit code; undefined while the job runs, or if its machine or lock was lost.
 */
/**
 * The result of a call of once. value is what the job returned. run is this call's run, or the run because of which the call
 * was skipped. paused is true if the call was skipped because of conch once pause. recordError is why the run's result could
 * not be recorded; the run then counts as lost.
 * @template T
 * @typedef {{ ran: true, paused: false, value: T, run: JobRun, recordError?: ConchError }
 *   | { ran: false, paused: boolean, value?: undefined, run?: JobRun, recordError?: undefined }} JobResult
 */
/**
 * @typedef {object} WatchOptions
 * @property {AbortSignal} [signal] Ends the watch.
 * @property {(connected: boolean) => void} [onConnection] Is called with false when no node with a quorum has answered for 3 s,
 *   so that the last value may be stale, and with true when the watch has resumed. Both happen while the next value is awaited.
 */
/** @typedef {{ ca?: string | Buffer, cert?: string | Buffer, key?: string | Buffer }} TLS Texts in PEM. */
/**
 * @typedef {object} ClientOptions
 * @property {string} [token] The access token.
 * @property {TLS} [tls]
 * @property {boolean} [insecure] Lets the access token go to other machines without TLS.
 * @property {string} [cell] The cell; without it that of CONCH_CELL, or else default.
 * @property {{ info(message: string): void, warn(message: string): void }} [logger] Is told of lost locks and changes of the node.
 */

export {};

// The types of the public API.

/** @import { Claim } from "./claim.mjs" */
/** @import { ConchError } from "./errors.mjs" */

/**
 * The options that locks and elections share.
 * @typedef {object} Options
 * @property {number} [waitMs] The longest wait; 0 makes a try-lock. By default the call waits without a limit, also through an outage.
 *   If a blocked event loop has not taken a grant within 15 s, the grant goes back, and the call queues again. A job, or a call whose
 *   wait is over, fails after ten such missed grants.
 * @property {number} [ttlMs] How long the lock stays valid without a renewal; 10,000 by default. The lock delay follows.
 * @property {AbortSignal} [signal] Cancels the wait. It does not release a lock that was already granted, but if the work then
 *   throws, the next holder waits for the lock delay.
 * @property {Record<string, string>} [labels] Labels for operators and waiters, in addition to host, pid, user and cmd.
 * @property {number} [lockDelayMs] How much longer than the TTL a lost lock stays unavailable, unless its holder releases it; 5,500 by
 *   default. Cancelled work that ends with an exception gets the same time to stop. An exit of the process waits for the rest of that
 *   time if a child process or a thread may still work, and always in Bun and Deno.
 * @property {number} [atLeastMs] The minimum hold time, for which nobody else gets the lock, even after an earlier release.
 * @property {number} [atMostMs] The maximum hold time, after which the lock is lost with the code CLAIM_EXPIRED. The limit for an
 *   untaken grant is then a tenth of this time, if that is under 15 s.
 */
/**
 * The options that only locks have.
 * @typedef {object} ModeOptions
 * @property {boolean} [shared] Requests a shared lock, which excludes only exclusive holders.
 * @property {string[]} [or] Accepts one of these locks instead. The claim's name says which lock was granted.
 * @property {string[]} [and] Acquires these locks too, atomically and with one token.
 * @property {Claim[]} [under] The locks that the caller keeps while it waits. A wait that could never end because of them throws a
 *   ConchError with the code DEADLOCK, and the request passes the waiters that they block. If one of them is lost, the call throws its
 *   error Lost.
 * @property {number} [capacity] Makes the lock a semaphore with this many permits in total.
 * @property {number} [permits] How many of the semaphore's permits to acquire; 1 by default.
 */
/**
 * The options of lock.
 * @typedef {Options & ModeOptions} LockOptions
 */
/**
 * The options that only elections have.
 * @typedef {object} CandidateOptions
 * @property {string} [value] The value that observers see while this candidate leads, such as its address.
 * @property {number} [priority] The priority, from -1000 to 1000. Candidates with a higher priority are elected first.
 * @property {boolean} [preempt] Replaces a leader that has a lower priority.
 * @property {number} [tenureMs] For how long this leader cannot be preempted.
 * @property {number} [agingMs] How much waiting counts as one priority point; 60,000 by default, and the same for all candidates.
 */
/**
 * The options of elect.
 * @typedef {Options & CandidateOptions} ElectOptions
 */
/**
 * The health check of lead. A candidate joins the queue after a pass, and leaves it after a failure.
 * @typedef {object} HealthOptions
 * @property {(signal: AbortSignal) => unknown} [healthCheck] Fails if it throws, returns false, or does not return in time, also because
 *   the event loop is blocked. The signal aborts at the timeout. Two checks never run at once.
 * @property {number} [healthIntervalMs] The time from the end of one check to the start of the next; 2,000 by default.
 * @property {number} [healthTimeoutMs] How long a check may take; 5,000 by default.
 * @property {number} [healthFailures] After how many failures in a row a leader loses its leadership, with the code UNHEALTHY; 3 by
 *   default. The next leader starts when the function returns, or after the lock delay.
 */
/**
 * The options of lead.
 * @typedef {ElectOptions & HealthOptions} LeadOptions
 */
/**
 * How the previous holder of a lock, or the previous leader of an election, ended.
 * @typedef {object} Predecessor
 * @property {number} token The previous holder's fencing token.
 * @property {string} session The ID of the previous holder's session.
 * @property {string} ended How the hold ended: released, transferred, closed, expired, ended (by an operator) or broken.
 * @property {string} value The last value that the holder set, with invalid UTF-8 replaced.
 * @property {string} reason The operator's reason, if an operator ended the hold, or how a leader's work ended.
 * @property {string} by The name of the operator who ended the hold, as reported by the operator's client.
 * @property {string} byIdentity The authenticated identity of the operator who ended the hold, if it is known.
 */
/**
 * A candidate that waits in an election.
 * @typedef {object} Candidate
 * @property {string} session The ID of the candidate's session.
 * @property {string} value The value that the candidate will have as the leader.
 * @property {number} priority The priority that the candidate requested.
 * @property {Record<string, string>} labels The labels of the candidate's request, such as host and pid.
 */
/**
 * The type of lock and elect. With a function, a call returns the function's result; without a function, it returns the claim.
 * @template {Options} O
 * @typedef {{
 *   (name: string, options?: O): Promise<Claim>;
 *   <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
 * }} Take
 */
/**
 * The type of lead, which runs a function whenever this process is the leader.
 * @typedef {{
 *   <T>(name: string, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: LeadOptions, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 * }} Lead
 */
/**
 * When the periods of a job start, and whether a failed job is retried.
 * @typedef {object} ScheduleOptions
 * @property {number} everyMs The length of a period, from 1 s to 366 days.
 * @property {string} [at] The time of day at which a period starts, as HH:MM; 00:00 by default.
 * @property {string} [timeZone] The time zone of cron, and of at for periods over one hour, such as Europe/Rome. The default is the zone
 *   of this machine, or CRON_TZ with cron.
 * @property {number} [graceMs] The job is reported as late if no run has started this long after its due time.
 * @property {number} [attempts] Retries a failed job, with at most this many runs in a period on all machines together.
 * @property {boolean} [retry] Reruns a failed job, here or on another machine, until it succeeds or the period ends.
 */
/**
 * The options of once for a job with periods of a fixed length.
 * @typedef {ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">} OnceOptions
 */
/**
 * The options of once for a job with a cron expression, such as "30 2 * * 1-5". Each due time starts a period.
 * @typedef {{ cron: string } & Omit<OnceOptions, "everyMs" | "at">} CronOptions
 */
/**
 * A run of a once-per-period job.
 * @typedef {object} JobRun
 * @property {Date} begin The start of the period.
 * @property {Date} end The start of the next period.
 * @property {number} attempt Numbers the runs within the period, starting at 1.
 * @property {number} missed How many periods had no run between the previous run and this one.
 * @property {string} host The machine of the run.
 * @property {Date} started When the run started.
 * @property {number} [exit] The exit code; undefined while the job runs, or if its machine or lock was lost.
 */
/**
 * The result of a call of once. value is what the job returned. run is this call's run, or the run because of which the call
 * was skipped. paused is true if the call was skipped because of conch jobs pause. recordError is why the run's result could
 * not be recorded; the run then counts as lost.
 * @template T
 * @typedef {{ ran: true, paused: false, value: T, run: JobRun, recordError?: ConchError }
 *   | { ran: false, paused: boolean, value?: undefined, run?: JobRun, recordError?: undefined }} JobResult
 */
/**
 * The options of watch and watchLeader.
 * @typedef {object} WatchOptions
 * @property {AbortSignal} [signal] Ends the watch.
 * @property {(connected: boolean) => void} [onConnection] Is called with false when no node with a quorum has answered for 3 s,
 *   so that the last value may be stale, and with true when the watch has resumed. Both happen while the next value is awaited.
 */
/**
 * The certificates for TLS, as PEM texts.
 * @typedef {object} TLS
 * @property {string | Buffer} [ca] The CAs of the nodes.
 * @property {string | Buffer} [cert] The client's certificate chain, for mTLS.
 * @property {string | Buffer} [key] The private key of the client's certificate.
 */
/**
 * The settings of a Client. Environment variables provide the settings that are not given.
 * @typedef {object} ClientOptions
 * @property {string} [token] The access token; by default the token in the URL, or else in the file that CONCH_CREDENTIAL_FILE names.
 * @property {TLS} [tls] Enables TLS. Its ca replaces the URL's key. By default CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files.
 * @property {boolean} [insecure] Lets the access token go to other machines without TLS.
 * @property {string} [cell] The name of the cell; by default the cell in the URL, the value of CONCH_CELL, or "default".
 * @property {{ info(message: string): void, warn(message: string): void, error?(message: string): void }} [logger] Logs elections,
 *   losses, failovers and retries. NODE_DEBUG=conch prints these messages to standard error.
 */

export {};

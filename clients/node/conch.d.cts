/* oxlint-disable no-unused-private-class-members */
/**
 * Locks and elections of Conch, for Node 26 and later. Copy this file, and conch.d.mts for TypeScript.
 *
 *     import * as conch from "./conch.mjs";
 *
 *     await conch.lock("backup", async (lock) => {
 *       await upload(lock.token, lock.signal);  // the resource gets the token before any read, and with every write
 *       lock.check();                           // throws Lost once the lock may be another's
 *       await lock.put("backup/last", "done");  // sets a key, but only while the lock is held
 *     });
 *
 * A block can hold the lock: `await using lock = await conch.lock("backup");`
 *
 * Set CONCH_URL to the URL that conch access prints, or pass it to new Client. Without a URL, CONCH_ENDPOINTS lists the nodes
 * (host:port, with commas between them), CONCH_CREDENTIAL_FILE names the file with the access token, and CONCH_CACERT, CONCH_CERT and
 * CONCH_KEY name the files for TLS. If the cluster does not respond, a lock counts as lost before another client can get it.
 */
/**
 * The options that locks and elections share.
 */
export type Options = {
    /**
     * The longest wait; 0 makes a try-lock. By default the call waits without a limit, also through an outage.
     * If a blocked event loop has not taken a grant within 15 s, the grant goes back, and the call queues again. A job, or a call whose
     * wait is over, fails after ten such missed grants.
     */
    waitMs?: number;
    /**
     * How long the lock stays valid without a renewal; 10,000 by default. The lock delay follows.
     */
    ttlMs?: number;
    /**
     * Cancels the wait. It does not release a lock that was already granted, but if the work then
     * throws, the next holder waits for the lock delay.
     */
    signal?: AbortSignal;
    /**
     * Labels for operators and waiters, in addition to host, pid, user and cmd.
     */
    labels?: Record<string, string>;
    /**
     * How much longer than the TTL a lost lock stays unavailable, unless its holder releases it; 5,500 by
     * default. Cancelled work that ends with an exception gets the same time to stop. An exit of the process waits for the rest of that
     * time if a child process or a thread may still work, and always in Bun and Deno.
     */
    lockDelayMs?: number;
    /**
     * The minimum hold time, for which nobody else gets the lock, even after an earlier release.
     */
    atLeastMs?: number;
    /**
     * The maximum hold time, after which the lock is lost with the code CLAIM_EXPIRED. The limit for an
     * untaken grant is then a tenth of this time, if that is under 15 s.
     */
    atMostMs?: number;
};
/**
 * The options that only locks have.
 */
export type ModeOptions = {
    /**
     * Requests a shared lock, which excludes only exclusive holders.
     */
    shared?: boolean;
    /**
     * Accepts one of these locks instead. The claim's name says which lock was granted.
     */
    or?: string[];
    /**
     * Acquires these locks too, atomically and with one token.
     */
    and?: string[];
    /**
     * The locks that the caller keeps while it waits. A wait that could never end because of them throws a
     * ConchError with the code DEADLOCK, and the request passes the waiters that they block. If one of them is lost, the call throws its
     * error Lost.
     */
    under?: Claim[];
    /**
     * Makes the lock a semaphore with this many permits in total.
     */
    capacity?: number;
    /**
     * How many of the semaphore's permits to acquire; 1 by default.
     */
    permits?: number;
};
/**
 * The options of lock.
 */
export type LockOptions = Options & ModeOptions;
/**
 * The options that only elections have.
 */
export type CandidateOptions = {
    /**
     * The value that observers see while this candidate leads, such as its address.
     */
    value?: string;
    /**
     * The priority, from -1000 to 1000. Candidates with a higher priority are elected first.
     */
    priority?: number;
    /**
     * Replaces a leader that has a lower priority.
     */
    preempt?: boolean;
    /**
     * For how long this leader cannot be preempted.
     */
    tenureMs?: number;
    /**
     * How much waiting counts as one priority point; 60,000 by default, and the same for all candidates.
     */
    agingMs?: number;
};
/**
 * The options of elect.
 */
export type ElectOptions = Options & CandidateOptions;
/**
 * The health check of lead. A candidate joins the queue after a pass, and leaves it after a failure.
 */
export type HealthOptions = {
    /**
     * Fails if it throws, returns false, or does not return in time, also because
     * the event loop is blocked. The signal aborts at the timeout. Two checks never run at once.
     */
    healthCheck?: (signal: AbortSignal) => unknown;
    /**
     * The time from the end of one check to the start of the next; 2,000 by default.
     */
    healthIntervalMs?: number;
    /**
     * How long a check may take; 5,000 by default.
     */
    healthTimeoutMs?: number;
    /**
     * After how many failures in a row a leader loses its leadership, with the code UNHEALTHY; 3 by
     * default. The next leader starts when the function returns, or after the lock delay.
     */
    healthFailures?: number;
};
/**
 * The options of lead.
 */
export type LeadOptions = ElectOptions & HealthOptions;
/**
 * How the previous holder of a lock, or the previous leader of an election, ended.
 */
export type Predecessor = {
    /**
     * The previous holder's fencing token.
     */
    token: number;
    /**
     * The ID of the previous holder's session.
     */
    session: string;
    /**
     * How the hold ended: released, transferred, closed, expired, ended (by an operator) or broken.
     */
    ended: string;
    /**
     * The last value that the holder set, with invalid UTF-8 replaced.
     */
    value: string;
    /**
     * The operator's reason, if an operator ended the hold, or how a leader's work ended.
     */
    reason: string;
    /**
     * The name of the operator who ended the hold, as reported by the operator's client.
     */
    by: string;
    /**
     * The authenticated identity of the operator who ended the hold, if it is known.
     */
    byIdentity: string;
};
/**
 * A candidate that waits in an election.
 */
export type Candidate = {
    /**
     * The ID of the candidate's session.
     */
    session: string;
    /**
     * The value that the candidate will have as the leader.
     */
    value: string;
    /**
     * The priority that the candidate requested.
     */
    priority: number;
    /**
     * The labels of the candidate's request, such as host and pid.
     */
    labels: Record<string, string>;
};
/**
 * The type of lock and elect. With a function, a call returns the function's result; without a function, it returns the claim.
 */
export type Take<O extends Options> = {
    (name: string, options?: O): Promise<Claim>;
    <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
    <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
};
/**
 * The type of lead, which runs a function whenever this process is the leader.
 */
export type Lead = {
    <T>(name: string, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
    <T>(name: string, options: LeadOptions, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
};
/**
 * When the periods of a job start, and whether a failed job is retried.
 */
export type ScheduleOptions = {
    /**
     * The length of a period, from 1 s to 366 days.
     */
    everyMs: number;
    /**
     * The time of day at which a period starts, as HH:MM; 00:00 by default.
     */
    at?: string;
    /**
     * The time zone of cron, and of at for periods over one hour, such as Europe/Rome. The default is the zone
     * of this machine, or CRON_TZ with cron.
     */
    timeZone?: string;
    /**
     * The job is reported as late if no run has started this long after its due time.
     */
    graceMs?: number;
    /**
     * Retries a failed job, with at most this many runs in a period on all machines together.
     */
    attempts?: number;
    /**
     * Reruns a failed job, here or on another machine, until it succeeds or the period ends.
     */
    retry?: boolean;
};
/**
 * The options of once for a job with periods of a fixed length.
 */
export type OnceOptions = ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">;
/**
 * The options of once for a job with a cron expression, such as "30 2 * * 1-5". Each due time starts a period.
 */
export type CronOptions = {
    cron: string;
} & Omit<OnceOptions, "everyMs" | "at">;
/**
 * A run of a once-per-period job.
 */
export type JobRun = {
    /**
     * The start of the period.
     */
    begin: Date;
    /**
     * The start of the next period.
     */
    end: Date;
    /**
     * Numbers the runs within the period, starting at 1.
     */
    attempt: number;
    /**
     * How many periods had no run between the previous run and this one.
     */
    missed: number;
    /**
     * The machine of the run.
     */
    host: string;
    /**
     * When the run started.
     */
    started: Date;
    /**
     * The exit code; undefined while the job runs, or if its machine or lock was lost.
     */
    exit?: number;
};
/**
 * The result of a call of once. value is what the job returned. run is this call's run, or the run because of which the call
 * was skipped. paused is true if the call was skipped because of conch jobs pause. recordError is why the run's result could
 * not be recorded; the run then counts as lost.
 */
export type JobResult<T> = {
    ran: true;
    paused: false;
    value: T;
    run: JobRun;
    recordError?: ConchError;
} | {
    ran: false;
    paused: boolean;
    value?: undefined;
    run?: JobRun;
    recordError?: undefined;
};
/**
 * The options of watch and watchLeader.
 */
export type WatchOptions = {
    /**
     * Ends the watch.
     */
    signal?: AbortSignal;
    /**
     * Is called with false when no node with a quorum has answered for 3 s,
     * so that the last value may be stale, and with true when the watch has resumed. Both happen while the next value is awaited.
     */
    onConnection?: (connected: boolean) => void;
};
/**
 * The certificates for TLS, as PEM texts.
 */
export type TLS = {
    /**
     * The CAs of the nodes.
     */
    ca?: string | Buffer;
    /**
     * The client's certificate chain, for mTLS.
     */
    cert?: string | Buffer;
    /**
     * The private key of the client's certificate.
     */
    key?: string | Buffer;
};
/**
 * The settings of a Client. Environment variables provide the settings that are not given.
 */
export type ClientOptions = {
    /**
     * The access token; by default the token in the URL, or else in the file that CONCH_CREDENTIAL_FILE names.
     */
    token?: string;
    /**
     * Enables TLS. Its ca replaces the URL's key. By default CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files.
     */
    tls?: TLS;
    /**
     * Lets the access token go to other machines without TLS.
     */
    insecure?: boolean;
    /**
     * The name of the cell; by default the cell in the URL, the value of CONCH_CELL, or "default".
     */
    cell?: string;
    /**
     * Logs elections,
     * losses, failovers and retries. NODE_DEBUG=conch prints these messages to standard error.
     */
    logger?: {
        info(message: string): void;
        warn(message: string): void;
        error?(message: string): void;
    };
};
/** The cluster has rejected a request, or no node responds. */
declare class ConchError extends Error {
    /** The error code of the API, such as HELD, or one of the client's codes, such as CLOSED. */
    code: string;
    /** The fields of the cluster's error response, such as holder, since, holder_labels and stopping. */
    details: Record<string, any>;
    /**
     * Creates an error whose message ends with its code.
     * @param {string} code The error code of the API, such as HELD.
     * @param {string} message
     * @param {Record<string, any>} [details] Such as holder, since, holder_labels and stopping.
     */
    constructor(code: string, message: string, details?: Record<string, any>);
}
/** Another client holds the lock, and the time for waiting is over. */
declare class NotGranted extends ConchError {
}
/** Another client may hold the lock now: stop the work that it protects. */
declare class Lost extends ConchError {
}
/** One acquisition of a lock or a leadership. It has a session of its own. A lost or released claim is never held again. */
declare class Claim {
    #private;
    /** The name of the lock or the election. With the option or, it is the lock that was granted. */
    name: string;
    /** The fencing token. It is larger than the tokens of all earlier holders. */
    token: number;
    /** The names of all locks that were acquired together. */
    names: string[];
    /** The number of leaders that the election has had, including this one; 0 for a lock. */
    term: number;
    /** How the previous holder or leader ended; undefined if none is known. */
    predecessor: Predecessor | undefined;
    /** The session that holds the lock, under which operators see this process. */
    get session(): string;
    /**
     * Aborts once another client may hold the lock. The reason is the error Lost.
     * @returns {AbortSignal}
     */
    get signal(): AbortSignal;
    /** Returns for how long the lock is safe without another keep-alive; 0 if it is lost. */
    remainingMs(): number;
    /** Throws Lost if another client may hold the lock. */
    check(): void;
    /**
     * Sets a key if the lock is still held, which the cluster checks. Otherwise it throws Lost.
     * @param {string} key @param {string} value
     * @param {{ temporary?: boolean }} [options] A temporary key is deleted when the lock is released or lost.
     * @returns {Promise<void>}
     */
    put(key: string, value: string, options?: {
        temporary?: boolean;
    }): Promise<void>;
    /**
     * Sets the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor.
     * @param {string} value
     * @returns {Promise<void>}
     */
    setValue(value: string): Promise<void>;
    /**
     * Returns the waiting candidates of the election, next first.
     * @returns {Promise<Candidate[]>}
     */
    candidates(): Promise<Candidate[]>;
    /**
     * Passes the leadership to a waiting candidate, or its session. Stop the leader's work first. If that candidate is not
     * waiting, this throws a ConchError with the code NOT_FOUND, and the caller remains the leader.
     * @param {Candidate | string} to
     * @returns {Promise<void>}
     */
    transfer(to: Candidate | string): Promise<void>;
    /**
     * Releases the lock. It throws Lost if the lock was lost and no call has thrown that yet. A second call does nothing.
     * Call it after a loss too, once the work has stopped. The next holder otherwise waits for the TTL and the lock delay.
     */
    release: () => Promise<void>;
    /** Releases the lock at the end of a block with await using. After a cancellation, the next holder waits for the lock delay. */
    [Symbol.asyncDispose](): Promise<void>;
}
/** A client of one cluster. Any number of tasks can share it. */
declare class Client {
    #private;
    /**
     * Creates a client, which connects at its first call. Environment variables provide the settings that are not given.
     * @param {string | readonly string[] | ClientOptions} [endpoints] A URL from conch access, or host:port as a list or with commas
     *   between them. The options may stand here instead.
     * @param {ClientOptions} [options]
     */
    constructor(endpoints?: string | readonly string[] | ClientOptions, options?: ClientOptions);
    /**
     * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
     * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
     *
     * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
     * @type {Take<LockOptions>}
     */
    lock: Take<LockOptions>;
    /**
     * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
     * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
     *
     * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
     * @type {Take<ElectOptions>}
     */
    elect: Take<ElectOptions>;
    /**
     * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
     * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it. If work has not returned one
     * lock delay after a loss, lead logs an error, or emits a process warning with the code LOSS_IGNORED.
     *
     * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
     * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
     * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
     *
     * With the option healthCheck, only a healthy process campaigns, and a leader whose work or event loop hangs is replaced.
     * @type {Lead}
     */
    lead: Lead;
    /**
     * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
     * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
     * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
     * that could not be recorded, and the clock skew of a job that failed.
     * @template T
     * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
     * @returns {Promise<JobResult<Awaited<T>>>}
     */
    once<T>(name: string, options: OnceOptions | CronOptions, job: (lock: Claim, run: JobRun) => T): Promise<JobResult<Awaited<T>>>;
    /**
     * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
     * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
     * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
     * @param {string} name @param {number} capacity
     * @param {{ reason?: string }} [options] The reason goes to the audit log.
     * @returns {Promise<void>}
     */
    resize(name: string, capacity: number, options?: {
        reason?: string;
    }): Promise<void>;
    /**
     * Returns the text of a key, or undefined if there is no such key.
     * @param {string} key
     * @returns {Promise<string | undefined>}
     */
    get(key: string): Promise<string | undefined>;
    /**
     * Yields the text of a key, and again whenever it has changed; undefined if there is no such key.
     * @param {string} key
     * @param {WatchOptions} [options]
     * @returns {AsyncGenerator<string | undefined, void, void>}
     */
    watch(key: string, options?: WatchOptions): AsyncGenerator<string | undefined, void, void>;
    /**
     * Yields the value of an election's leader, and again whenever it has changed; undefined if nobody leads.
     * @param {string} name
     * @param {WatchOptions} [options]
     * @returns {AsyncGenerator<string | undefined, void, void>}
     */
    watchLeader(name: string, options?: WatchOptions): AsyncGenerator<string | undefined, void, void>;
    /**
     * Closes the client. Waits, watches and later calls throw a ConchError with the code CLOSED, and the signals of held locks abort.
     * The locks are released, but a lock with a function only when that function returns. close waits up to 1 s for such functions.
     * If a cancellation has ended a function with an exception, its lock is released one lock delay later, and close waits for that.
     * The same holds for a lock without a function that was lost before, or whose option signal has aborted.
     * When close returns, every waiting request has been withdrawn, or a process warning of the type ConchWarning has named its lock.
     * @returns {Promise<void>}
     */
    close(): Promise<void>;
    /** Closes the client at the end of a block with await using. */
    [Symbol.asyncDispose](): Promise<void>;
}
/**
 * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
 * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<LockOptions>}
 */
declare const lock: Take<LockOptions>;
/**
 * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
 * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<ElectOptions>}
 */
declare const elect: Take<ElectOptions>;
/**
 * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
 * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it. If work has not returned one
 * lock delay after a loss, lead logs an error, or emits a process warning with the code LOSS_IGNORED.
 *
 * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
 * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
 * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
 *
 * With the option healthCheck, only a healthy process campaigns, and a leader whose work or event loop hangs is replaced.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Lead}
 */
declare const lead: Lead;
/**
 * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
 * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
 * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
 * that could not be recorded, and the clock skew of a job that failed.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @template T
 * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
 * @returns {Promise<JobResult<Awaited<T>>>}
 */
declare function once<T>(name: string, options: OnceOptions | CronOptions, job: (lock: Claim, run: JobRun) => T): Promise<JobResult<Awaited<T>>>;
/**
 * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
 * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
 * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @param {string} name @param {number} capacity @param {{ reason?: string }} [options]
 */
declare function resize(name: string, capacity: number, options?: {
    reason?: string;
}): Promise<void>;
/**
 * Returns the text of a key, or undefined if there is no such key.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @param {string} key
 */
declare function get(key: string): Promise<string | undefined>;
export { Claim, Client, ConchError, Lost, NotGranted, elect, get, lead, lock, once, resize };

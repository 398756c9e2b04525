/* oxlint-disable no-unused-private-class-members */
/**
 * Locks and elections of Conch, for Node 18 and later. Copy this file, and conch.d.mts for TypeScript.
 *
 *     import * as conch from "./conch.mjs";
 *
 *     await conch.lock("backup", async (lock) => {
 *       await upload(lock.token, lock.signal);  // the resource gets the token before any read, and with every write
 *       lock.check();                           // throws Lost once the lock may be another's
 *       await lock.put("backup/last", "done");  // sets a key, but only while the lock is held
 *     });
 *
 * In Node 24 and TypeScript a block can hold the lock: `await using lock = await conch.lock("backup");`
 *
 * CONCH_ENDPOINTS lists the nodes (host:port, with commas between them), or pass them to new Client. As for the conch
 * command, CONCH_CREDENTIAL_FILE names the file with the access token, and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the
 * files for TLS. If the cluster does not respond, a lock counts as lost before the cluster can give it to another client.
 */
export type Options = {
    /**
     * For how long to wait; 0: not at all. Without it, the call waits for ever, also through an outage.
     */
    waitMs?: number;
    /**
     * For how long the cluster keeps the claim of a silent process; 10,000 without it.
     */
    ttlMs?: number;
    /**
     * Ends the waiting. What is held stays held.
     */
    signal?: AbortSignal;
    /**
     * Shown to operators and waiters, in addition to host, pid, user and cmd.
     */
    labels?: Record<string, string>;
    /**
     * How long the lock stays unavailable if it is lost instead of released.
     */
    lockDelayMs?: number;
    /**
     * Minimum hold time. Nobody else gets the lock for this long, even after an earlier release.
     */
    atLeastMs?: number;
    /**
     * Maximum hold time. The lock is then lost with the code CLAIM_EXPIRED.
     */
    atMostMs?: number;
};
export type ModeOptions = {
    /**
     * Other callers that pass shared hold the lock at the same time.
     */
    shared?: boolean;
    /**
     * Acquires the first free lock of the name and these names. The claim's name says which.
     */
    or?: string[];
    /**
     * Acquires these locks too, atomically and with one token.
     */
    and?: string[];
    /**
     * The locks that the caller keeps while it waits. A wait that could never end because of them throws a
     * ConchError with the code DEADLOCK, and the request passes the waiters that they block.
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
export type LockOptions = Options & ModeOptions;
export type CandidateOptions = {
    /**
     * All clients can read the value of a leader.
     */
    value?: string;
    /**
     * From -1000 to 1000. Candidates with a higher priority are elected first.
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
export type ElectOptions = Options & CandidateOptions;
export type Predecessor = {
    token: number;
    session: string;
    /**
     * One of released, transferred, closed, expired, ended and broken.
     */
    ended: string;
    /**
     * The last value that the holder set, with invalid UTF-8 replaced.
     */
    value: string;
    /**
     * The operator's reason, if an operator ended the hold.
     */
    reason: string;
    /**
     * That operator's name, as reported by the operator's client.
     */
    by: string;
    /**
     * That operator's authenticated identity, if it is known.
     */
    byIdentity: string;
};
export type Candidate = {
    session: string;
    value: string;
    priority: number;
    labels: Record<string, string>;
};
export type Take<O extends Options> = {
    (name: string, options?: O): Promise<Claim>;
    <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
    <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
};
export type Lead = {
    <T>(name: string, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
    <T>(name: string, options: ElectOptions, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
};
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
     * Is retry, but with at most this many runs in a period, on all machines together.
     */
    attempts?: number;
    /**
     * Reruns a failed job, here or on another machine, until it succeeds or the period ends.
     */
    retry?: boolean;
};
export type OnceOptions = ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">;
export type CronOptions = {
    cron: string;
} & Omit<OnceOptions, "everyMs" | "at">;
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
    host: string;
    started: Date;
    /**
     * The exit code; undefined while the job runs, or if its machine or lock was lost.
     */
    exit?: number;
};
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
export type TLS = {
    ca?: string | Buffer;
    cert?: string | Buffer;
    key?: string | Buffer;
};
export type ClientOptions = {
    /**
     * The access token.
     */
    token?: string;
    tls?: TLS;
    /**
     * Lets the access token go to other machines without TLS.
     */
    insecure?: boolean;
    /**
     * The cell; without it that of CONCH_CELL, or else default.
     */
    cell?: string;
    /**
     * Is told of lost locks and changes of the node.
     */
    logger?: {
        info(message: string): void;
        warn(message: string): void;
    };
};
/** The cluster has rejected a request, or no node responds. */
declare class ConchError extends Error {
    code: string;
    details: Record<string, any>;
    /**
     * @param {string} code The error code of the API, such as HELD.
     * @param {string} message
     * @param {Record<string, any>} [details] Such as holder, since and holder_labels.
     */
    constructor(code: string, message: string, details?: Record<string, any>);
}
/** Another client holds the lock, and the time for waiting is over. */
declare class NotGranted extends ConchError {
}
/** Another client may hold the lock now: stop the work that it protects. */
declare class Lost extends ConchError {
}
/** One acquisition of a lock or a leadership. It has a session of its own. Once it is lost or released, it stays so. */
declare class Claim {
    #private;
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
     * Sets a key. The cluster does it only while the lock is held; otherwise this throws Lost.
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
    /** Releases the lock. It throws Lost if the lock was lost and no call has thrown that yet. A second call does nothing. */
    release: () => Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
/** A client of one cluster. Any number of tasks can share it. */
declare class Client {
    #private;
    /**
     * The environment provides the settings that are not given.
     * @param {string | readonly string[]} [endpoints] A list of host:port, or one string with commas between them.
     * @param {ClientOptions} [options]
     */
    constructor(endpoints?: string | readonly string[], options?: ClientOptions);
    /** @type {Take<LockOptions>} */
    lock: Take<LockOptions>;
    /** @type {Take<ElectOptions>} */
    elect: Take<ElectOptions>;
    /**
     * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
     * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it.
     *
     * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
     * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
     * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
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
     * @returns {Promise<void>}
     */
    close(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
/**
 * Client.lock, for the cluster of the environment.
 * @type {Take<LockOptions>}
 */
declare const lock: Take<LockOptions>;
/**
 * Client.elect, for the cluster of the environment.
 * @type {Take<ElectOptions>}
 */
declare const elect: Take<ElectOptions>;
/**
 * Client.lead, for the cluster of the environment.
 * @type {Lead}
 */
declare const lead: Lead;
/**
 * Client.once, for the cluster of the environment.
 * @template T
 * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
 * @returns {Promise<JobResult<Awaited<T>>>}
 */
declare function once<T>(name: string, options: OnceOptions | CronOptions, job: (lock: Claim, run: JobRun) => T): Promise<JobResult<Awaited<T>>>;
/**
 * Client.resize, for the cluster of the environment.
 * @param {string} name @param {number} capacity @param {{ reason?: string }} [options]
 */
declare function resize(name: string, capacity: number, options?: {
    reason?: string;
}): Promise<void>;
/**
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
declare function get(key: string): Promise<string | undefined>;
export { Claim, Client, ConchError, Lost, NotGranted, elect, get, lead, lock, once, resize };

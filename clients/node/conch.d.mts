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
 * Nodes are found in the environment variable CONCH_ENDPOINTS (host:port, with commas between them), or
 * given as new Client("host:port,host:port"). The access token is in the file that CONCH_CREDENTIAL_FILE
 * names, and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command. The
 * cluster tells at once when a lock is taken away. Without news a lock counts as lost before the cluster
 * ends its session: the time counts from when the last keep-alive that was heard was sent.
 */
export type Options = {
    /**
     * For how long to wait; 0: not at all. Without it: for ever.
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
export type LockOptions = Options & {
    shared?: boolean;
    or?: string[];
    under?: Claim[];
    and?: string[];
    permits?: number;
    capacity?: number;
};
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
     * The time zone of at, such as Europe/Rome, for periods over one hour; by default that of this machine.
     */
    timeZone?: string;
    /**
     * Reruns a failed job, here or on another machine, until it succeeds or the period ends.
     */
    retry?: boolean;
};
export type OnceOptions = ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">;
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
};
/**
 * @typedef {object} Options
 * @property {number} [waitMs] For how long to wait; 0: not at all. Without it: for ever.
 * @property {number} [ttlMs] For how long the cluster keeps the claim of a silent process; 10,000 without it.
 * @property {AbortSignal} [signal] Ends the waiting. What is held stays held.
 * @property {Record<string, string>} [labels] Shown to operators and waiters, in addition to host, pid, user and cmd.
 * @property {number} [lockDelayMs] How long the lock stays unavailable if it is lost instead of released.
 * @property {number} [atLeastMs] Minimum hold time. Nobody else gets the lock for this long, even after an earlier release.
 * @property {number} [atMostMs] Maximum hold time. The lock is then lost with the code CLAIM_EXPIRED.
 */
/**
 * With shared, others that do the same hold it, too. With or, the first free one of the name and these is taken; the claim's
 * name says which. under are claims that the caller keeps while it waits: a wait that could never end because of them throws
 * a ConchError with the code DEADLOCK, and the claim passes the waiters that they block.
 * With and, these locks are acquired too, atomically and with one token. With capacity, the lock is a semaphore with that many
 * permits in total, of which the caller acquires permits, or else 1.
 * @typedef {Options & { shared?: boolean, or?: string[], under?: Claim[], and?: string[], permits?: number, capacity?: number }} LockOptions
 */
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
 * @typedef {object} ScheduleOptions
 * @property {number} everyMs The length of a period, from 1 s to 366 days.
 * @property {string} [at] The time of day at which a period starts, as HH:MM; 00:00 by default.
 * @property {string} [timeZone] The time zone of at, such as Europe/Rome, for periods over one hour; by default that of this machine.
 * @property {boolean} [retry] Reruns a failed job, here or on another machine, until it succeeds or the period ends.
 */
/** @typedef {ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">} OnceOptions */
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
 */
/** A refusal of the cluster, or that no node answers. */
export declare class ConchError extends Error {
    code: string;
    details: Record<string, any>;
    /**
     * @param {string} code That of the contract.
     * @param {string} message
     * @param {Record<string, any>} [details] Such as holder, since and holder_labels.
     */
    constructor(code: string, message: string, details?: Record<string, any>);
}
/** The lock is held by another, and the time for waiting is over. */
export declare class NotGranted extends ConchError {
}
/** The lock may be another's: stop what it protects. */
export declare class Lost extends ConchError {
}
/** Sends requests to any node that answers. */
export declare class Client {
    #private;
    /**
     * What is not given is as the environment says.
     * @param {string} [endpoints] host:port, with commas between them.
     * @param {ClientOptions} [options]
     */
    constructor(endpoints?: string, options?: ClientOptions);
    /** @type {Take<LockOptions>} */
    lock: Take<LockOptions>;
    /** @type {Take<ElectOptions>} */
    elect: Take<ElectOptions>;
    /**
     * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
     * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
     * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
     * that could not be recorded, and the clock skew of a job that failed.
     * @template T
     * @param {string} name @param {OnceOptions} options @param {(lock: Claim, run: JobRun) => T} job
     * @returns {Promise<JobResult<Awaited<T>>>}
     */
    once<T>(name: string, options: OnceOptions, job: (lock: Claim, run: JobRun) => T): Promise<JobResult<Awaited<T>>>;
    /**
     * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
     * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
     * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
     * @param {string} name @param {number} capacity
     * @param {{ reason?: string }} [options] The reason goes to the audit log.
     * @returns {Promise<void>}
     */
    resize(name: string, capacity: number, { reason }?: {
        reason?: string;
    }): Promise<void>;
    /**
     * Returns the text of a key; undefined: there is no such key.
     * @param {string} key
     * @returns {Promise<string | undefined>}
     */
    get(key: string): Promise<string | undefined>;
    /**
     * Yields the text of a key, and again whenever it has changed; undefined: there is no such key.
     * @param {string} key
     * @param {WatchOptions} [options]
     * @returns {AsyncGenerator<string | undefined, void, void>}
     */
    watch(key: string, options?: WatchOptions): AsyncGenerator<string | undefined, void, void>;
    /**
     * Yields the value of an election's leader, and again whenever it has changed; undefined: nobody leads.
     * @param {string} name
     * @param {WatchOptions} [options]
     * @returns {AsyncGenerator<string | undefined, void, void>}
     */
    watchLeader(name: string, options?: WatchOptions): AsyncGenerator<string | undefined, void, void>;
}
/** A lock or a leadership. It has a session of its own. Once it is lost or released, it stays so. */
export declare class Claim {
    #private;
    name: string;
    /** Larger than those of all earlier holders. */
    token: number;
    /** The names of all locks that were acquired together. @type {string[]} */
    names: string[];
    /** The number of leaders that the election has had, including this one; 0 for a lock. */
    term: number;
    /** How the previous holder or leader ended; undefined if none is known. @type {Predecessor | undefined} */
    predecessor: Predecessor | undefined;
    /** The session that holds it, under which operators see this process. */
    get session(): string;
    /**
     * Aborts once the lock may be another's. The reason is the error Lost.
     * @returns {AbortSignal}
     */
    get signal(): AbortSignal;
    /** Returns for how long the lock is safe if nothing more is heard; 0: it is lost. */
    remainingMs(): number;
    /** Throws Lost if the lock may be another's. */
    check(): void;
    /**
     * Sets a key. The cell does it only while the lock is held; else this throws Lost.
     * @param {string} key @param {string} value
     * @param {{ temporary?: boolean }} [options] A temporary key is deleted when the lock is released or lost.
     * @returns {Promise<void>}
     */
    put(key: string, value: string, { temporary }?: {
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
    /** Gives the lock back. It throws Lost if the lock was lost and nothing has said so yet. A second time does nothing. */
    release: () => Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
/**
 * Client.lock, for the cluster of the environment.
 * @type {Take<LockOptions>}
 */
export declare const lock: Take<LockOptions>;
/**
 * Client.elect, for the cluster of the environment.
 * @type {Take<ElectOptions>}
 */
export declare const elect: Take<ElectOptions>;
/**
 * Client.once, for the cluster of the environment.
 * @template T
 * @param {string} name @param {OnceOptions} options @param {(lock: Claim, run: JobRun) => T} job
 * @returns {Promise<JobResult<Awaited<T>>>}
 */
export declare function once<T>(name: string, options: OnceOptions, job: (lock: Claim, run: JobRun) => T): Promise<JobResult<Awaited<T>>>;
/**
 * Client.resize, for the cluster of the environment.
 * @param {string} name @param {number} capacity @param {{ reason?: string }} [options]
 */
export declare function resize(name: string, capacity: number, options?: {
    reason?: string;
}): Promise<void>;
/**
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
export declare function get(key: string): Promise<string | undefined>;

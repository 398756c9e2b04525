/**
 * Locks and elections of Conch, for Node 18 and later. Copy this file, and conch.d.mts for TypeScript.
 *
 *     import * as conch from "./conch.mjs";
 *
 *     await conch.lock("backup", async (lock) => {
 *       await upload(lock.token, lock.signal);  // what the lock protects should refuse smaller tokens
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
};
export type LockOptions = Options & {
    shared?: boolean;
    or?: string[];
    under?: Claim[];
};
export type ElectOptions = Options & {
    value?: string;
};
export type Take<O extends Options> = {
    (name: string, options?: O): Promise<Claim>;
    <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
    <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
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
 */
/**
 * With shared, others that do the same hold it, too. With or, the first free one of the name and these is taken; the claim's
 * name says which. under are claims that the caller keeps while it waits: a wait that could never end because of them throws
 * a ConchError with the code DEADLOCK, and the claim passes the waiters that they block.
 * @typedef {Options & { shared?: boolean, or?: string[], under?: Claim[] }} LockOptions
 */
/** @typedef {Options & { value?: string }} ElectOptions All clients can read the value of a leader. */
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
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
export declare function get(key: string): Promise<string | undefined>;

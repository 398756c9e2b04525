// The errors of the client, and which of them permit a retry.

/** The cluster has rejected a request, or no node responds. */
export class ConchError extends Error {
  /**
   * Creates an error whose message ends with its code.
   * @param {string} code The error code of the API, such as HELD.
   * @param {string} message
   * @param {Record<string, any>} [details] Such as holder, since, holder_labels and stopping.
   */
  constructor(code, message, details = {}) {
    super(`${message} (${code})`);
    this.name = new.target.name;
    /** The error code of the API, such as HELD, or one of the client's codes, such as CLOSED. */
    this.code = code;
    /** The fields of the cluster's error response, such as holder, since, holder_labels and stopping. */
    this.details = details;
  }
}

/** Another client holds the lock, and the time for waiting is over. */
export class NotGranted extends ConchError {}

/** Another client may hold the lock now: stop the work that it protects. */
export class Lost extends ConchError {}

// A minifier renames classes, but programs compare error.name.
for (const [value, type] of Object.entries({ ConchError, NotGranted, Lost })) Object.defineProperty(type, "name", { value });

/** @param {unknown} error @param {...string} codes */
export const hasCode = (error, ...codes) => error instanceof ConchError && codes.includes(error.code);

/** The codes after which the same request may succeed later, or at another node. */
export const retryableCodes = ["UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"];

/** @param {any} error @returns {string} */
export const messageOf = (error) => error?.message || error?.code || String(error);

/** @param {string} name @param {string} problem */
export const invalid = (name, problem) => new ConchError("INVALID_ARGUMENT", `${name}: ${problem}`);

/** Reports a problem that the caller's result or error does not show. @param {string} message @param {string} [code] */
export const warn = (message, code) => process.emitWarning(message, { type: "ConchWarning", code });

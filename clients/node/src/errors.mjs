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

/** @param {unknown} error @param {string} prefix */
export const hasCodePrefix = (error, prefix) => error instanceof ConchError && error.code.startsWith(prefix);

/** Reports whether the same request may succeed later, or at another node. @param {unknown} error */
export const isRetryable = (error) => hasCode(error, "UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE");

/** Is isRetryable for sessions and watches, which outlive the renewal of an access token. @param {unknown} error */
export const isTransient = (error) => isRetryable(error) || hasCode(error, "UNAUTHENTICATED");

/** @param {unknown} error */
export const isOverloaded = (error) => hasCode(error, "OVERLOADED");

/** @param {any} error @returns {string} */
export const messageOf = (error) => error?.message || error?.code || String(error);

/** @param {string} name @param {string} problem */
export const invalid = (name, problem) => new ConchError("INVALID_ARGUMENT", `${name}: ${problem}`);

/** Reports a problem that the caller's result or error does not show. @param {string} message @param {string} [code] */
export const warn = (message, code) => process.emitWarning(message, { type: "ConchWarning", code });

/**
 * Says why each endpoint has failed. Endpoints with the same reason share one entry.
 * @param {Map<string, Error>} errors By endpoint. Each message starts with its endpoint.
 */
export function describeSilence(errors) {
  /** @type {Map<string, string[]>} */
  const byReason = new Map();
  for (const [endpoint, { message }] of errors) {
    const reason = message.slice(endpoint.length).replace(/ \(\w+\)$/, "").replace(` ${endpoint}`, "");
    byReason.set(reason, [...(byReason.get(reason) ?? []), endpoint]);
  }
  const entries = [...byReason].map(([reason, nodes]) => nodes.join(", ") + (nodes.length > 1 ? reason.replace(/^ does/, " do") : reason));
  return `${entries.join("; ")}; the nodes are named in CONCH_ENDPOINTS`;
}

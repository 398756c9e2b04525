// The plain data that the engine handles. Only such data passes between the engine and the callers.

/** @typedef {Record<string, any>} Message A message of api/conch.proto, with the field names of its JSON form. */
/** @typedef {{ code: string, message: string } & Message} Failure The message Error, from a node or from the engine. */
/** @typedef {[operation: string, body: Message]} Request The operation is the name of a field of Request and of Response. */
/**
 * @typedef {{ op: string, id: number } & Message} Command What a caller asks of the engine. main.mjs lists the commands.
 */
/**
 * @typedef {{ type: string, id: number, last?: boolean } & Message} Event What the engine tells the caller who has chosen the ID.
 *   No event for that ID follows one with last.
 */

export {};

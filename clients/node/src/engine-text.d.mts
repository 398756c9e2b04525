// The generator provides this module, from the files in engine.

/** The engine, as the body of a function of require and exports. */
export const engineText: string;

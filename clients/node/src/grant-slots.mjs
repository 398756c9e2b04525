// Decides whether the caller takes a grant or the engine gives it back. It is shared memory, because either thread may be blocked.

const slotCount = 1 << 22; // more requests than a cluster can hold; the slots that were never used take no memory

const [open, taken, givenBack] = [0, 1, 2];

/** A slot for each request. A slot leaves the state open only once, so taking and giving back exclude each other. */
export class GrantSlots {
  /** @type {number[]} */
  #free = [];
  #usedCount = 0;

  /** @param {Uint8Array} [states] Of the other thread's instance. */
  constructor(states = new Uint8Array(new (globalThis.SharedArrayBuffer ?? ArrayBuffer)(slotCount))) {
    this.states = states;
  }

  /** Returns an open slot. Only the callers' thread allocates slots. */
  allocate() {
    const slot = this.#free.pop() ?? this.#usedCount++;
    Atomics.store(this.states, slot, open);
    return slot;
  }

  /** @param {number} slot Of a request that the engine has forgotten. */
  free(slot) {
    this.#free.push(slot);
  }

  /** Takes the grant for the caller, unless it was given back. @param {number} slot */
  tryTake(slot) {
    return Atomics.compareExchange(this.states, slot, open, taken) !== givenBack;
  }

  /** Keeps the caller from taking the grant, unless it was taken. @param {number} slot */
  tryGiveBack(slot) {
    return Atomics.compareExchange(this.states, slot, open, givenBack) !== taken;
  }

  /** @param {number} slot */
  isTaken(slot) {
    return Atomics.load(this.states, slot) === taken;
  }
}

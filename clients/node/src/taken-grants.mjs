// Shared memory in which the callers note the grants that they have taken. A message for each grant would wake the worker each time.

const slotCount = 1024;
const messageCountIndex = slotCount; // follows the slots, and counts the reports that are on their way as messages

/** The IDs of holds, each in the slot that the ID selects. The callers' thread writes, and the engine reads. */
export class TakenGrants {
  /** @type {number[]} */
  #owners = Array(slotCount).fill(0); // the whole IDs, because a slot has only 32 bits

  /** @param {Int32Array} [slots] Of the other thread's instance. */
  constructor(slots = new Int32Array(new SharedArrayBuffer((slotCount + 1) * Int32Array.BYTES_PER_ELEMENT))) {
    this.slots = slots;
  }

  /** Notes an ID, unless a hold that is still open has its slot. @param {number} id @param {{ has(id: number): boolean }} openIDs */
  tryAdd(id, openIDs) {
    if (openIDs.has(this.#owners[id % slotCount])) return false;
    this.#owners[id % slotCount] = id;
    Atomics.store(this.slots, id % slotCount, id);
    return true;
  }

  /** @param {number} id */
  has(id) {
    return Atomics.load(this.slots, id % slotCount) === (id | 0);
  }

  /** Counts a report that travels as a message. @param {1 | -1} change 1 before it is sent, and -1 when the engine has read it. */
  countMessage(change) {
    Atomics.add(this.slots, messageCountIndex, change);
  }

  /** Reports whether a grant may be taken although the engine does not know that yet. */
  get hasUnreadMessages() {
    return Atomics.load(this.slots, messageCountIndex) > 0;
  }
}

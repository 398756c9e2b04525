// How many connections a client uses. Each request in progress takes one, and requests beyond these limits wait in the client.

import { Gate } from "./gate.mjs";

export const maxRequests = 32; // that a node answers at once; also the limit for releases, background closes and idle connections
export const maxPolls = 256; // long polls of waiters; also the limit for the long polls of holders and watches
const maxWaiters = (maxPolls * 3) / 4; // in the cluster's queues; further waiters queue in the client ...
const minWaiters = 4; // ... if this many of the client's waiters for the same lock are ahead of them

/** The limits of one client. */
export class Limits {
  requests = new Gate(maxRequests);
  /** Releases have a limit of their own, so that none waits behind new requests. */
  releases = new Gate(maxRequests);
  /** Long polls of waiters. */
  waiters = new Gate(maxPolls);
  /** Long polls of holders and watches. The others rely on their periodic checks. */
  listeners = new Gate(maxPolls);
  /** Places in the cluster's queues, by lock. */
  admission = new Gate(minWaiters, maxWaiters);
}

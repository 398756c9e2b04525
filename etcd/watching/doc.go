// Package watching decides what a client of etcd is sent on a stream of watches, and in which order. It does no I/O: requests of
// the client and answers of the cell go in, and what to send to both comes out.
//
// Clients such as etcd's own for Go depend on the order. They put a revision that comes in fragments together from whatever comes
// next, and take the next answer to a creation for that of the creation that they asked for first. So a [Stream] keeps these rules:
//
//  1. Creations and cancellations are answered in the order of the requests. While the cell has not answered a creation, later
//     requests wait.
//  2. Nothing comes between the fragments of a revision. Everything else waits for the last one.
//  3. The events of a watch come after the answer to its creation, and nothing comes after its end.
//  4. Progress comes after all events up to its revision, of every watch that it is about.
//
// Package reader is a model of such a client.
//
// The events of one revision are in one response, or in fragments if the client asks for them. Clients that read slowly get several
// revisions in a response, up to 1 MiB.
package watching

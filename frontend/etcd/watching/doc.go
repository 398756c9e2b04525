// Package watching decides which responses an etcd client gets on a watch stream, and in which order. It does no I/O: client
// requests and updates from the cell go in, and the messages for both sides come out.
//
// Clients such as etcd's Go client depend on the order. They append whatever response comes next to a fragmented revision, and
// match each "created" response to their oldest pending create request. So a [Stream] guarantees:
//
//  1. Create and cancel requests get their responses in request order. Later requests wait until the cell has confirmed a
//     create.
//  2. No other response is sent between the fragments of a revision.
//  3. A watch's events come after its "created" response, and nothing comes after its "canceled" response.
//  4. A progress notification comes after all events up to its revision, for every watch that it covers.
//
// The events of one revision are sent in one response, or in fragments if the client allows that. A slow client gets several
// revisions in one response, up to 1 MiB.
//
// Package reader is a model of such a client, for tests.
package watching

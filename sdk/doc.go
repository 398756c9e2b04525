// Package sdk is the Go client of Conch, a distributed lock service.
//
//	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}}) // conch dev runs there
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//	err = client.Do(ctx, "backup", func(ctx context.Context, token sdk.Token) error {
//		fmt.Println("backup is locked, token", token) // ctx ends when the lock is lost
//		return nil
//	})
//	if err != nil {
//		return err
//	}
//
// # What is not guaranteed
//
// That a paused client notices in time. A process that is stopped, swapped out
// or starved may continue after its session has ended and another client was
// granted the lock, and may write before it looks at its clock. No client
// library can prevent that. The token prevents the damage: every grant carries
// a larger number than all earlier grants, and the resource must refuse a
// number smaller than the largest that it has seen. Package sdk/fence does that
// check for resources written in Go and for SQL databases.
//
// # What is guaranteed
//
// [Lock.Err], [Lock.Done] and [Lock.Context] report the end of a lock before the
// cell grants it to another client. The client's deadline counts from when a
// keep-alive was sent, the cell's from when it arrived, and the client also gives
// up a tenth of the TTL earlier. A nil error of [Session.Lock] means that the lock
// is held. A request whose reply was lost is repeated under its own number and
// takes effect once. A cancelled call leaves no waiter behind.
//
// # How to use it
//
//  1. [Dial] a [Client] with the endpoints of any nodes of the cell. It keeps
//     one connection, whatever the number of sessions, locks and watches.
//  2. Open a session with [Client.NewSession]. It is kept alive in the
//     background until it is closed or lost.
//  3. Take locks with [Session.Lock] and [Session.TryLock], pass [Lock.Token]
//     to the resource, stop when [Lock.Done] is closed, and [Lock.Unlock].
//
// [Client.Do] does 2 and 3 around a function. [Or] takes the first free one of several
// locks, [KeepFor] keeps a lock in the client between uses, and [Lock.Proclaim] leaves
// a value for the next holder.
//
// # Elections
//
// An election is an exclusive lock with observers: its leader has a token like
// the holder of a lock, and a value that every client can see.
//
//   - [Session.Campaign] stands as a candidate and waits to lead. A
//     [Leadership] is a grant like a [Lock], with the same guarantees. It can
//     proclaim another value, resign, and hand over to a named candidate.
//     [Leadership.Predecessor] has how the last leader ended and its last value.
//   - [Client.Lead] is the loop of a worker of which exactly one must run: it
//     stands, runs a function while it leads, and stands again.
//   - [Client.Observe] and [Client.ObservePrefix] yield every leader in order,
//     without gaps or repetitions, and check this by the number of each
//     leader's term.
//
// # Contexts
//
// The context of a call limits how long that call waits, and nothing else. It
// does not end the session, the lock that was acquired under it, or a release
// that was begun: these continue in the background until the cell has
// acknowledged them or the session is over.
//
// # Losing a session
//
// A session is [Healthy] while keep-alives are acknowledged, in [Jeopardy] when
// the connection is gone or half of the safe time has passed without an
// acknowledgement, and [Lost] for good when it is over. [Session.States]
// reports each change, so that an application can finish or save its work in
// jeopardy, while the lock is still its own.
//
// A client whose keep-alives are not acknowledged tries another node while it
// keeps the first connection, and moves only if the first stays silent. The cause
// may be a node that is cut off or a slow cell, and a move on every delay could
// end a short session.
//
// # Errors
//
// Refusals of the cell are [*Error] values with the holder of the lock, its token
// and the time of the grant. errors.Is finds the sentinels of this package in
// them ([ErrHeld], [ErrWaitTimedOut], [ErrSessionExpired], …).
// [ErrUnknownOutcome] means that a request which cannot be repeated safely was
// under way when its connection broke: it may or may not have happened.
package sdk

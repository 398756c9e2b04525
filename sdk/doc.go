// Package sdk is the Go client of Conch, a distributed lock and leader election service.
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
// [ConfigFromEnv] reads the endpoints, the TLS files and the access token from the same environment variables as the conch command.
//
// # Terms
//
//   - A session is a lease that owns locks. The client renews it in the background, and the cluster releases its
//     locks when it expires.
//   - A fencing token is a number that increases each time a lock is acquired.
//   - A tenure is the time for which one holder has a lock, or one leader leads.
//   - A lock delay is the time after its deadline that the holder of a lost lock has to stop. The default is 5.5 s.
//   - A revision is a counter that increases with every change to locks, elections or keys.
//   - A cell is one of the independent Raft groups of a cluster. Most clusters have only the cell "default". A
//     client uses one cell, which this documentation calls "the cluster" unless the difference matters.
//
// # What is guaranteed
//
// When a session expires, [Lock.Err], [Lock.Done] and [Lock.Context] report the loss of its locks before the
// cluster grants them to another client. The client counts the TTL from sending a keep-alive, and the cluster
// counts it from receiving that keep-alive. The client also gives up 10% of the TTL early.
//
// A holder that loses its lock keeps its place until it confirms its stop, or until its deadline and lock delay have passed. That
// covers an expiry, an operator's intervention and a preemption, and gives the holder 5 s to stop by default. The client confirms
// when the function of [Client.Do] or [Client.Lead] returns, and in [Lock.Unlock] and [Leadership.Resign].
//
// If [Session.Lock] returns a nil error, the lock is held. A session's request is retried if its response is lost,
// and takes effect exactly once. A canceled call leaves no waiter in the queue. Locks are granted in request order;
// see [Session.Lock] for the one exception.
//
// # What is not guaranteed
//
// A paused client may not notice in time that it has lost a lock. A process that is stopped, swapped out or starved
// of CPU can resume after another client has acquired the lock, and write before it checks its clock. No client
// library can prevent that.
//
// The next holder also starts beside work that takes longer than the lock delay to stop, and after an operator has forced
// the hand-over.
//
// Fencing tokens make these cases safe. Each holder gets a higher token than all earlier holders, and the protected
// resource must reject a token that is lower than the highest it has seen. A new holder sends its token before it
// reads, and with every write. Package sdk/fence implements this rule for Go code and SQL databases.
//
// # Acquiring locks
//
//  1. [Dial] a [Client] with the endpoints of any nodes. It uses one connection for all sessions, locks and
//     watches, and any number of goroutines can share it.
//  2. Open a session with [Client.NewSession]. The client keeps it alive until it is closed or lost.
//  3. Acquire a lock with [Session.Lock] or [Session.TryLock], and send [Lock.Token] to the resource before the first
//     read, and with every write. Stop working if [Lock.Done] is closed. Call [Lock.Unlock] once the work has stopped,
//     also after a loss.
//
// [Client.Do] performs steps 2 and 3 around a function. [Or] acquires the first free lock of several, [KeepFor]
// caches a lock in the client, and [Lock.Proclaim] leaves a value for the next holder.
//
// These combinations are rejected with [ErrInvalid]:
//
//   - [Shared] with [Permits]
//   - [And] with [Or]
//   - [AtLeast] or [Lock.Proclaim] with Shared or Permits
//   - [KeepFor] with And, Or, Permits, AtLeast or [AtMost]
//
// # Leader election
//
// An election is an exclusive lock that clients can observe. Its leader has a fencing token, and a value that every
// client can read.
//
//   - [Session.Campaign] blocks until the caller is elected. The resulting [Leadership] has the same guarantees as
//     a [Lock]. The leader can change its value, resign, or transfer the leadership to a chosen candidate.
//     [Leadership.Predecessor] reports how the previous leader ended, and its last value.
//   - [Client.Lead] runs a singleton worker: it campaigns, runs a function while it is the leader, and campaigns
//     again.
//   - [Client.Observe] and [Client.ObservePrefix] yield every leader in order, without gaps or duplicates. They
//     verify this with the term numbers.
//
// # Contexts
//
// The context of a call limits only how long that call waits. Canceling it does not end the session or release an
// acquired lock. A release that has started continues in the background until the cluster acknowledges it or the
// session ends.
//
// # Losing a session
//
// A session is [Healthy] while its keep-alives are acknowledged. It is in [Jeopardy] when the connection is lost,
// or after 45% of the TTL without an acknowledgement. It is [Lost] once it has ended. [Session.States] reports each
// change, so an application can finish or save its work while it is in jeopardy and still holds its locks.
//
// # Failover
//
// A client finds a working node and keeps its sessions as follows:
//
//  1. It tries the endpoints, and each address of a name, in order. If an attempt is slow, the next address is tried in
//     parallel. Only a single endpoint, which may be a load balancer, gets several attempts at a time.
//  2. It uses the first node that responds, and later moves to the Raft leader. Once a session has lasted for a few
//     seconds, it also keeps an idle standby connection to another node, so that a failover needs no handshake.
//  3. It sends three keep-alives per TTL for each session, which also prove that the node has a quorum. It probes the
//     node if a session or a watch lacks a recent proof, or if a request stalls or is rejected as unavailable.
//  4. If the probe or a keep-alive is overdue, it looks for a node that has a quorum, beginning with the standby. It
//     treats a hung, a partitioned and an overloaded node alike, and stays if its node recovers first. A session that
//     is running out of time accepts a new connection without proof of a quorum.
//  5. If the connection breaks, it uses the standby, or else returns to step 1. It also does so if the node has lost a
//     request, or is still silent after a failed search and [Config.SilenceTimeout].
//  6. On the new connection, it attaches its sessions, resends the requests that are safe to repeat, and resumes its
//     watches. A session keeps its locks if a keep-alive is acknowledged before [Session.Deadline].
//
// # Closing
//
// [Client.Close] cancels running [Client.Do] and [Client.Lead] functions, and waits for at most a second. If a
// function is still running after that, its lock stays held for the TTL and the lock delay. To hand over immediately,
// cancel the context and wait for Do or Lead to return before you call Close.
//
// # Errors
//
// A rejected request returns an [*Error]. If the lock is held, the error includes the holder, its token and the
// time at which it acquired the lock. Use errors.Is to test for [ErrHeld], [ErrWaitTimedOut], [ErrSessionExpired]
// and the other sentinel errors. [ErrUnknownOutcome] means that the connection broke during a request that is not
// safe to retry, so the request may or may not have taken effect.
package sdk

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
// One [Client] serves all goroutines. Package sdk/admin has the calls for operators, and package conchtest runs a cluster in a test.
//
// # A leader service
//
// A service that must work in one replica at a time takes these steps. The program examples/outbox shows all of them.
//
//  1. Set [Config.ConnectOnFirstUse] and call [Dial], so that the service also starts while the cluster is down.
//  2. Call [Client.Lead] in every replica. It runs a function while the replica leads, and campaigns again after a loss.
//     [Client.IsLeader] tells the rest of the program, and [Client.Observe] tells other programs who leads.
//  3. Send the function's fencing token with every write; see package sdk/fence and [LockHeld].
//  4. Return when the function's context is done. Its cause matches [ErrLost] if the leadership was lost.
//  5. On SIGTERM, cancel the context of Lead, wait for Lead to return, and call [Client.Close]. The next replica then takes over
//     at once. Close itself waits only a second for a function, and the next holder then waits for the TTL and the lock delay.
//
// [Client.Do] runs a function under a lock in the same way, but only once.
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
// # Sessions, locks and elections
//
// To acquire and release a lock in separate places:
//
//  1. Open a session with [Client.NewSession]. The client keeps it alive until it is closed or lost.
//  2. Acquire a lock with [Session.Lock] or [Session.TryLock], and send [Lock.Token] to the resource before the first
//     read, and with every write. Stop working if [Lock.Done] is closed.
//  3. Call [Lock.Unlock] once the work has stopped, also after a loss.
//
// An election has one leader, which has a value and which clients can observe. [Session.Campaign] returns a [Leadership], which has the
// same guarantees as a [Lock]. A lock and an election of one name do not exclude each other, so a lock request fails with [ErrInvalid]
// if another process leads an election of that name.
//
// These combinations of lock options are rejected with [ErrInvalid]:
//
//   - [Shared] with [Permits]
//   - [And] with [Or]
//   - [AtLeast] or [Lock.Proclaim] with Shared or Permits
//   - [KeepFor] with And, Or, Permits, AtLeast or [AtMost]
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
// If a node fails or loses its quorum, the client moves to another node. It attaches its sessions there, resends the requests that are
// safe to repeat, and resumes its watches. A session keeps its locks if a keep-alive is acknowledged before [Session.Deadline].
//
// # Errors
//
// Test errors with errors.Is. The error values are grouped by what the caller does next, and most programs need only [ErrLost] and
// [ErrHeld]. A rejected request returns an [*Error], which names the holder if the lock is held.
package sdk

// Package fence checks fencing tokens at the protected resource. It rejects a write whose token is lower than a
// token that the resource has already seen.
//
//	var guard fence.Guard // beside the data
//	write := func(token sdk.Token, text string) error {
//		return guard.Do("report", token, func() error { fmt.Println(text); return nil })
//	}
//	fmt.Println(guard.Check("report", 42)) // a new holder advances the fence before it reads
//	fmt.Println(write(42, "by the holder"))
//	fmt.Println(write(41, "by the one before, which was paused")) // is not written
//
// # Why fencing is needed
//
// A lock service cannot stop a paused client from writing late. The client may pause between checking its lock and
// writing, and another client may acquire the lock meanwhile. Only the resource can reject that write.
//
// # The rule
//
//  1. After acquiring the lock, advance the fence to your token: [SQL.Advance], [MySQL.Advance] or [Guard.Check].
//  2. Read.
//  3. Check the token atomically with every write: in the transaction that changes the data ([SQL.Check], [Postgres.CheckPgx],
//     [MySQL.Check]), or under the mutex that guards the data ([Guard.Do]). A separate check before the write only narrows the race.
//
// Without step 1, a stale holder can write between your read and your write, and your write then overwrites its update.
//
// # How tokens are checked
//
// Each holder of a lock gets a higher token than all earlier holders. A resource remembers the highest token that
// it has seen, and rejects lower tokens with [ErrStale]. It accepts an equal token, which is the same holder
// writing again. All tokens for one resource must come from one lock or election. Tokens from different clusters or
// cells are not comparable.
//
// [Guard] keeps the tokens in memory, so it suits resources that do not outlive the process. [SQL], [Postgres] and [MySQL] keep
// them in a table next to the data.
package fence

// Fencedwriter shows why fencing tokens are needed, with real processes and a real SQL database.
//
// Two writers pay into one account. Each writer acquires the account's lock, reads the balance, adds its amount and writes the
// sum back. The race command pauses the first writer with SIGSTOP at the worst moment: after the writer has confirmed that it
// holds the lock, and before it writes. The first writer's session expires, and the second writer acquires the lock. The first
// writer then resumes, unaware of the pause, and writes: once after the second writer's write, and once between its read and write.
//
// No lock service can prevent the stale write, but the database can reject it (package sdk/fence). Each writer advances the fence
// to its token before it reads, and checks the token in the transaction that writes. With --fence=writes, the writers do not
// advance the fence, and the second interleaving loses a deposit. With --fence=off, both interleavings lose a deposit.
package main

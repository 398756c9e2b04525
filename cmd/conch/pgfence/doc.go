// Package pgfence implements --fence: it advances the fences of a new holder in PostgreSQL, and returns the environment that carries
// the holder's fencing token to a command. The database needs the routines of conch fence sql.
//
// [Fencer.Advance] takes these steps, and repeats them for up to a minute. The caller can give up sooner during an outage.
//
//  1. Connect, and send the tokens in the two ways in which the command's driver may send them: as the setting conch.token, and in
//     the application name. PgBouncer rejects the setting, so the second attempt leaves it out.
//  2. Check that the server sees the tokens. Otherwise the command would start, and fail at its first write.
//  3. Advance the fence of each name. From then on, the previous holder cannot write. Warn of tables for which that is untrue.
//  4. Check that one of the names protects a table, which catches a misspelled name and the wrong database.
//
// While the command runs, [Fencer.Watch] repeats an advance that the database has lost. Until then, a stale holder can write.
//
// The package does not guarantee that the command connects to the same database, or that its driver sends the tokens. A protected
// table rejects a write without a token.
//
// No error or warning contains the connection URL or its password.
package pgfence

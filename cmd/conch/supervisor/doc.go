// Package supervisor implements conch supervise. It runs a program that uses a client library, and ends the sessions of the program's
// processes when it has seen them die.
//
// The program runs under a guard, as the command of conch lock does; see package child. Its libraries list their sessions on a Unix
// socket, as docs/wire-protocol.md describes. The sessions end in one of three ways:
//
//   - The program and all its descendants have exited. The supervisor reports the deaths at once, and exits as the program did.
//   - One process has exited, and the program lives on. Its children cannot be told from those of the other processes, so the supervisor
//     waits for the default lock delay first. It reports nothing if the program then has an orphan.
//   - The supervisor is killed. The guard kills the program, and reports the deaths in its will.
//
// The end of a connection proves nothing, and ends no session. After any failure or doubt, a session expires as it would without a
// supervisor.
package supervisor

// Variable names the supervisor's socket in the program's environment.
const Variable = "CONCH_SUPERVISOR"

// Package wire reads and writes the packets of a DRPC connection, on which one call runs at a time, and writes queued
// messages to a connection without a wakeup where it can ([Sender]). Server, nodes and Go client share it.
//
// DRPC's own connections read on a goroutine of their own, which hands each message over
// and waits until it has been used: two wake-ups a message. Here the goroutine that uses a
// message also reads it.
package wire

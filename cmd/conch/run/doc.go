// Package run runs a command while this process holds a lock or leads an election. It is what
// conch lock, conch elect and conch once do after package cli has read their flags.
//
// Lock, Elect and Once go the same way:
//
//  1. A place connects, opens a session and listens for signals (place.go).
//  2. The place waits in line, through outages of the cluster, and explains a long wait (wait.go).
//  3. A shift runs the command, and stops it in time when the grant is lost (shift.go, attend.go).
//  4. The place gives the grant back and ends the session; the error carries the exit status (status.go).
//
// Package child starts and stops the processes.
package run

// Package locking implements the commands for locks and elections: conch lock, locks, token, fence, elect and elections.
package locking

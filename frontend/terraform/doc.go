// Package terraform serves the "http" state backend of Terraform and OpenTofu, with locking, under /terraform/NAME on the client
// port.
//
// The state lock is the Conch lock terraform/NAME. No connection stays open while a Terraform run holds the lock, so the lock
// belongs to a session with a TTL of weeks. The lock's labels hold the ID that the run sends with its writes (lock.go). Every
// write compares the lock's fencing token, so a run that has lost its lock cannot change the state.
//
// The state is stored in the key terraform/NAME. A large state is compressed and stored in chunks first, and the key then holds
// a manifest of the chunks (state.go). Readers see either the old or the new state, even if a write is interrupted.
package terraform

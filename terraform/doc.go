// Package terraform serves the backend "http" of Terraform and OpenTofu under /terraform/NAME on the client port: the
// state, and its lock.
//
// The lock is the lock terraform/NAME of the cell. No connection stays open while a run has it, so it belongs to a
// session that lasts for weeks, and its labels have the id that the run shows with its writes (lock.go). Every write
// compares the lock's token, so a run that has lost its lock changes nothing.
//
// The state is the key terraform/NAME. A large one is compressed and put in parts first, and the key then names these
// (state.go). Readers see the old state or the new one, wherever a write ends.
package terraform

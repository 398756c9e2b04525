package witness

import "io"

// state is a released state machine, as far as a witness uses it. The machines of two releases have types
// of their own in common with nothing.
type state interface {
	Begin()
	Apply(index, term uint64, data []byte) error
	commit() (output any)
	bytes() int64
	hash() [32]byte
	snapshot() Snapshot
	Restore(r io.Reader, index, term uint64) error
	close()
}

// stateWithCells is the state of a release that has a cell directory.
type stateWithCells struct {
	state
	// firstStateHash returns the hash of the state with which the cell with a number begins.
	firstStateHash func(number uint64) ([32]byte, error)
}

// Snapshot is a walk over a state; see [store.Snapshot].
type Snapshot interface {
	Next(buf []byte) (piece []byte, done bool)
	Close()
}

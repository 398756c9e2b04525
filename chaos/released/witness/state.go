package witness

import "io"

// releasedState is the part of a released state machine that a Witness uses. The interface hides the types, which differ in every
// release.
type releasedState interface {
	Begin()
	Apply(index, term uint64, data []byte) error
	commitOutput() (output any)
	stateBytes() int64
	stateHash() [32]byte
	openSnapshot() Snapshot
	Restore(r io.Reader, index, term uint64) error
	close()
}

// stateWithCells is the state of a release that has a cell directory.
type stateWithCells struct {
	releasedState
	// firstStateHash returns the hash of the initial state of the cell with the given number.
	firstStateHash func(number uint64) ([32]byte, error)
}

// Snapshot iterates over an encoded state. See [store.Snapshot].
type Snapshot interface {
	Next(buf []byte) (piece []byte, done bool)
	Close()
}

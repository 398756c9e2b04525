package witness

import "io"

// releasedState is the part of the released state machine that a Witness uses. The interface hides the release's types,
// which a plain build does not have.
type releasedState interface {
	Begin()
	Apply(index, term uint64, data []byte) error
	commitOutput() (output any)
	stateBytes() int64
	stateHash() [32]byte
	openSnapshot() Snapshot
	Restore(r io.Reader, index, term uint64) error
	// firstStateHash returns the hash of the initial state of the cell with the given number.
	firstStateHash(number uint64) ([32]byte, error)
	Close()
}

// Snapshot iterates over an encoded state. See [store.Snapshot].
type Snapshot interface {
	Next(buf []byte) (piece []byte, done bool)
	Close()
}

package witness

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
)

// Witness runs the newest release's state machine alongside the current state machine.
type Witness struct {
	old releasedState // nil if the witness is not active
}

// New returns the witness for a new cell.
func New(l machine.Limits) *Witness { return &Witness{newReleasedState(l)} }

// IsActive reports whether this build has the released state machine, and the release supports the cell's feature level. The methods of
// a witness that is not active do nothing.
func (w *Witness) IsActive() bool { return w.old != nil }

// RaiseLevel must be called before the current machine applies an entry of a higher feature level. If the release does not support that
// level, RaiseLevel compares the states one last time, and closes the witness.
func (w *Witness) RaiseLevel(to machine.Level, current *machine.Machine) error {
	if to <= machine.Level(released.Newest().Level) {
		return nil
	}
	defer w.Close()
	return w.Compare(current)
}

// Apply applies the entry that the current machine has just applied in a batch of its own. It compares the outputs and the state
// sizes.
func (w *Witness) Apply(data []byte, current *machine.Machine, got machine.Output) error {
	if !w.IsActive() {
		return nil
	}
	return w.applyHashed(data, current, hashOutput(got))
}

func (w *Witness) applyHashed(data []byte, current *machine.Machine, got hashedOutput) error {
	w.old.Begin()
	index, term := current.Applied()
	err := w.old.Apply(index, term, data)
	was := w.old.commitOutput()
	if err != nil {
		return fmt.Errorf("the release cannot apply it: %w", err)
	}
	if d := firstDifference(was, got); d != "" {
		return fmt.Errorf("the output differs at %s", d)
	}
	if was, is := w.old.stateBytes(), current.Store().Bytes(); was != is {
		return fmt.Errorf("the state has %d bytes in the release, %d today", was, is)
	}
	return nil
}

// hashedOutput is a machine.Output whose state hashes have been computed.
type hashedOutput struct {
	machine.Output
	Hashes []outputHash
}

// outputHash is a machine.HashSnapshot with the hash in place of the snapshot.
type outputHash struct {
	Index, Revision uint64
	State           [sha256.Size]byte
}

// hashOutput computes the hashes of an output, and closes their snapshots.
func hashOutput(out machine.Output) hashedOutput {
	hashed := hashedOutput{Output: out}
	for _, h := range out.Hashes {
		hashed.Hashes = append(hashed.Hashes, outputHash{h.Index, h.Revision, hashSnapshot(h.State)})
	}
	return hashed
}

// hashSnapshot returns the hash of a snapshot, and closes the snapshot.
func hashSnapshot(s Snapshot) (sum [sha256.Size]byte) {
	defer s.Close()
	h := sha256.New()
	for done := false; !done; {
		var piece []byte
		piece, done = s.Next(nil)
		h.Write(piece)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// Compare compares the hashes of the states.
func (w *Witness) Compare(current *machine.Machine) error {
	if !w.IsActive() {
		return nil
	}
	if was, is := w.old.stateHash(), current.Store().Hash(); was != is {
		return fmt.Errorf("the state has the hash %x in the release, %x today", was, is)
	}
	return nil
}

// Restore restores the released state machine from a snapshot, which either version may have written.
func (w *Witness) Restore(snapshot []byte, index, term uint64) error {
	if !w.IsActive() {
		return nil
	}
	if err := w.old.Restore(bytes.NewReader(snapshot), index, term); err != nil {
		return fmt.Errorf("the release cannot read the snapshot: %w", err)
	}
	return nil
}

// Close frees the state.
func (w *Witness) Close() {
	if w.IsActive() {
		w.old.Close()
		w.old = nil
	}
}

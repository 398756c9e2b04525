package witness

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
)

// Witness runs the released state machines alongside the current state machine.
type Witness struct{ machines []releasedMachine }

// releasedMachine is the state machine of a release.
type releasedMachine struct {
	released.Release
	releasedState
}

// New returns the witness for a new cell. The witness checks only the releases whose state machines this build has.
func New(l machine.Limits) *Witness {
	w := &Witness{}
	for _, r := range released.All {
		if newState, ok := machines[r.Commit]; ok {
			w.machines = append(w.machines, releasedMachine{r, newState(l)})
		}
	}
	return w
}

// Releases returns how many releases support the cell's feature level.
func (w *Witness) Releases() int { return len(w.machines) }

// RaiseLevel must be called before the current machine applies an entry of a higher feature level. It drops the releases that do not
// support that level, after comparing their states one last time.
func (w *Witness) RaiseLevel(to machine.Level, current *machine.Machine) (err error) {
	w.machines = slices.DeleteFunc(w.machines, func(p releasedMachine) bool {
		if machine.Level(p.Level) >= to {
			return false
		}
		if err == nil {
			err = p.compareHash(current)
		}
		p.close()
		return true
	})
	return err
}

// Apply applies the entry that the current machine has just applied in a batch of its own. It compares the outputs and the state
// sizes.
func (w *Witness) Apply(data []byte, current *machine.Machine, got machine.Output) error {
	if len(w.machines) == 0 {
		return nil
	}
	is := hashedOutput{got, computeHashes(got.Hashes)}
	for _, p := range w.machines {
		if err := p.applyAndCompare(data, current, is); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return nil
}

func (p releasedMachine) applyAndCompare(data []byte, current *machine.Machine, got hashedOutput) error {
	p.Begin()
	index, term := current.Applied()
	err := p.Apply(index, term, data)
	was := p.commitOutput()
	if err != nil {
		return fmt.Errorf("the release cannot apply it: %w", err)
	}
	if d := firstDifference(was, got); d != "" {
		return fmt.Errorf("the output differs at %s", d)
	}
	if was, is := p.stateBytes(), current.Store().Bytes(); was != is {
		return fmt.Errorf("the state has %d bytes in the release, %d today", was, is)
	}
	return nil
}

// hashedOutput is a machine.Output whose state hashes have been computed.
type hashedOutput struct {
	machine.Output
	Hashes []outputHash
}

// outputHash holds a state hash under both field names that releases use.
type outputHash struct {
	Index, Revision uint64
	Sum, State      [sha256.Size]byte
}

func computeHashes(pinned []machine.HashSnapshot) (list []outputHash) {
	for _, p := range pinned {
		sum := hashSnapshot(p.State)
		list = append(list, outputHash{p.Index, p.Revision, sum, sum})
	}
	return list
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
	for _, p := range w.machines {
		if err := p.compareHash(current); err != nil {
			return err
		}
	}
	return nil
}

func (p releasedMachine) compareHash(current *machine.Machine) error {
	if was, is := p.stateHash(), current.Store().Hash(); was != is {
		return fmt.Errorf("%s: the state has the hash %x in the release, %x today", p, was, is)
	}
	return nil
}

// Restore restores the released state machines from a snapshot, which any version may have written.
func (w *Witness) Restore(snapshot []byte, index, term uint64) error {
	for _, p := range w.machines {
		if err := p.Restore(bytes.NewReader(snapshot), index, term); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return nil
}

// Close frees the states.
func (w *Witness) Close() {
	for _, p := range w.machines {
		p.close()
	}
	w.machines = nil
}

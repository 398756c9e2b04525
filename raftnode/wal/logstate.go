package wal

import (
	"fmt"
	"slices"
)

// logState summarizes the content of the log: the hard state, the snapshot marker, and the indexes and terms of the entries.
// Batches are validated against it, and each segment header repeats part of it.
type logState struct {
	state       []byte // the hard state, or nil if none has been logged
	base        Mark
	first, last uint64    // indexes of the entries on disk; first is last+1 if there are none
	terms       []termRun // the terms of the entries on disk, sorted by index
}

// termRun is a sequence of entries with the same term, from index up to the next termRun.
type termRun struct {
	index, term uint64
}

// validateBatch returns an error if b cannot be appended now. reset reports whether b's snapshot marker drops all entries, which
// happens if the log ends before the marker or has a different entry there.
func (s *logState) validateBatch(b *Batch) (reset bool, err error) {
	if len(b.State) > MaxStateBytes {
		return false, fmt.Errorf("%w: state too large: %d bytes (limit %d); nothing was written", ErrInvalid, len(b.State), MaxStateBytes)
	}
	if n := b.size(); n > MaxFrameBytes {
		return false, fmt.Errorf("%w: more than %d bytes in one batch; nothing was written", ErrInvalid, MaxFrameBytes)
	}
	base, last := s.base, s.last
	if m := b.Mark; m != (Mark{}) {
		if m.Index < base.Index || m.Index == 0 || (m.Index == base.Index && m.Term != base.Term) {
			return false, fmt.Errorf("%w: cannot record a snapshot at entry %d of term %d: the log already records one at entry %d of term %d; nothing was written",
				ErrInvalid, m.Index, m.Term, base.Index, base.Term)
		}
		if m.Index > base.Index {
			reset = m.Index > last || s.term(m.Index) != m.Term
		}
		base = m
		if reset {
			last = m.Index
		}
	}
	if len(b.Entries) == 0 {
		return reset, nil
	}
	if first := b.Entries[0].Index; first <= base.Index || first > last+1 {
		return false, fmt.Errorf("%w: the entries start at index %d, but must start between %d and %d; nothing was written",
			ErrInvalid, first, base.Index+1, last+1)
	}
	for i := range b.Entries {
		if want := b.Entries[0].Index + uint64(i); b.Entries[i].Index != want {
			return false, fmt.Errorf("%w: got entry %d, expected entry %d; nothing was written", ErrInvalid, b.Entries[i].Index, want)
		}
	}
	return reset, nil
}

// apply updates the summary after a batch was written or replayed.
func (s *logState) apply(b *Batch, reset bool) {
	if b.State != nil {
		s.state = append(s.state[:0], b.State...)
		if s.state == nil {
			s.state = []byte{}
		}
	}
	if b.Mark != (Mark{}) {
		s.base = b.Mark
	}
	if reset {
		s.first, s.last, s.terms = s.base.Index+1, s.base.Index, s.terms[:0]
	}
	if len(b.Entries) == 0 {
		return
	}
	from := b.Entries[0].Index
	for len(s.terms) > 0 && s.terms[len(s.terms)-1].index >= from {
		s.terms = s.terms[:len(s.terms)-1]
	}
	s.first = min(s.first, from)
	for i := range b.Entries {
		e := &b.Entries[i]
		if n := len(s.terms); n == 0 || s.terms[n-1].term != e.Term {
			s.terms = append(s.terms, termRun{e.Index, e.Term})
		}
		s.last = e.Index
	}
}

// term returns the term of the entry at index, or 0 if the log does not have that entry.
func (s *logState) term(index uint64) uint64 {
	if index < s.first || index > s.last {
		return 0
	}
	for _, start := range slices.Backward(s.terms) {
		if start.index <= index {
			return start.term
		}
	}
	return 0
}

// release drops the entries below first, whose files were removed.
func (s *logState) release(first uint64) {
	s.first = max(s.first, min(first, s.last+1))
	n := 0
	for n+1 < len(s.terms) && s.terms[n+1].index <= s.first {
		n++
	}
	s.terms = append(s.terms[:0], s.terms[n:]...)
}

package locks

import (
	"fmt"

	"github.com/conch-lock/conch/record"
)

// A lock that several claims may hold can have a row for each of them beside its record, so that the cost of a change does not
// depend on how many they are. The record then has their number alone. A lock whose record has the holders in it, as below
// level 3, gets their rows with its next change.

// countedVersion begins a record that has the number of the holders.
const countedVersion = 2

// HolderRows takes the rows of a lock's holders.
type HolderRows interface {
	SetHolder(n Name, t Token, row []byte) // the row is used again afterwards
	UnsetHolder(n Name, t Token)           // there may be none
}

// together reports whether others may hold the lock beside its holders.
func (l *Lock) together() bool { return len(l.holders) > 0 && l.holders[0].item.Mode != Exclusive }

// Spread hands over the rows of the holders that this step changed. It goes with AppendCounted.
func (l *Lock) Spread(to HolderRows, owners Owners) {
	if l.rows {
		for t := range l.ended {
			to.UnsetHolder(l.Name, t.Token)
		}
	}
	l.rows = l.together()
	if !l.rows {
		return
	}
	var row []byte
	for _, p := range l.holders[len(l.holders)-int(l.unwritten):] {
		row = p.append(row[:0], owners)
		to.SetHolder(l.Name, p.claim.Token, row)
	}
	l.unwritten = 0
}

// AppendCounted encodes the lock's record for a store that has the rows of Spread. Append the holders' rows, ordered by
// token, to get the full record.
func (l *Lock) AppendCounted(b []byte, owners Owners) []byte {
	if !l.together() {
		return l.Append(b, owners)
	}
	b = l.appendPast(append(b, countedVersion))
	return record.AppendUint(b, uint64(len(l.holders)))
}

// ReadHolder reads a row of a holder.
func ReadHolder(row []byte) (Holder, error) {
	r := record.NewReader(row)
	h := readHolder(r)
	if h.Mode == Exclusive {
		r.Fail("an exclusive holder has no row")
	}
	if err := r.Done(); err != nil {
		return h, fmt.Errorf("row of a holder: %w", err)
	}
	return h, nil
}

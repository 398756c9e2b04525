package locks

import (
	"fmt"

	"github.com/conch-lock/conch/internal/record"
)

// A shared lock or semaphore can store each holder in a separate row, so that the cost of a change does not depend on the number
// of holders. The lock's record then contains only that number. A record with inline holders, as written below level 3, is
// converted to rows at its next change.

// countedVersion is the version byte of a lock record that contains only the number of holders.
const countedVersion = 2

// HolderRows stores the holders of a lock in separate rows.
type HolderRows interface {
	SetHolder(n Name, t Token, row []byte) // the row buffer is reused after the call
	UnsetHolder(n Name, t Token)           // the row may not exist
}

// hasSharedHolders reports whether the lock is held in shared or semaphore mode.
func (l *Lock) hasSharedHolders() bool {
	return len(l.holders) > 0 && l.holders[0].item.Mode != Exclusive
}

// WriteHolderRows writes and deletes the separate rows of the holders that changed in this step. Use it together with AppendCounted.
func (l *Lock) WriteHolderRows(to HolderRows, owners Owners) {
	if l.hasHolderRows {
		for t := range l.tenuresEndedThisStep {
			to.UnsetHolder(l.Name, t.Token)
		}
	}
	l.hasHolderRows = l.hasSharedHolders()
	if !l.hasHolderRows {
		return
	}
	var row []byte
	for _, p := range l.holders[len(l.holders)-int(l.unwrittenHolders):] {
		row = p.append(row[:0], owners)
		to.SetHolder(l.Name, p.claim.Token, row)
	}
	l.unwrittenHolders = 0
}

// AppendCounted encodes the lock's record for a store that has separate holder rows. Append the holders' rows, ordered by
// token, to get the full record.
func (l *Lock) AppendCounted(b []byte, owners Owners) []byte {
	if !l.hasSharedHolders() {
		return l.Append(b, owners)
	}
	b = l.appendHistory(append(l.appendResizedPrefix(b), countedVersion))
	return record.AppendUint(b, uint64(len(l.holders)))
}

// ReadHolder decodes the separate row of a shared or semaphore holder.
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

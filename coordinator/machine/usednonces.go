package machine

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/sessions"
)

const (
	// maxNonceSkewMillis is how far the creation time of a nonce may be from the cell's wall time when its session opens.
	maxNonceSkewMillis = 10_000
	// maxEarlyNonceMillis is how far ahead of the cell's wall time a rejected nonce is still remembered. Beyond that, a copy would
	// have to arrive more than a day late to be accepted.
	maxEarlyNonceMillis = 24 * 3600 * 1000
	// maxNoncesDroppedAtOnce limits how many expired nonces one command removes.
	maxNoncesDroppedAtOnce = 16

	nonceKeyBytes = 8 + len(sessions.Nonce{})
)

// usedNonces keeps a late copy of an [OpenSession] command from opening its session again after the session has ended. Such a
// session would hold its first claim for a whole TTL, unknown to any client.
//
// Each recent nonce has a row without a value, whose key is the creation time followed by the nonce. Rows are dropped oldest
// first, and the cell rejects every nonce that is not newer than the last dropped one. The guarantee therefore depends on no
// clock: a wrong clock only causes rejections. One more row stores that lower limit, under the key of creation time 0.
type usedNonces struct {
	*commandState
	count         int    // number of remembered nonces
	droppedMillis uint64 // creation time of the last dropped nonce, or 0
}

func nonceKey(nonce sessions.Nonce, createdMillis uint64) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, nonceKeyBytes), createdMillis), nonce[:]...)
}

// checkUnused returns an error unless a nonce is recent, and has certainly not opened a session before.
func (u *usedNonces) checkUnused(nonce sessions.Nonce, createdMillis uint64) error {
	if _, used := u.store.Row(tableUsedNonce, nonceKey(nonce, createdMillis)); used {
		return errors.New("the session that this request opened has ended: open a new session")
	}
	if createdMillis <= u.droppedMillis || u.isExpired(createdMillis) || createdMillis > uint64(u.wallMillis)+maxNonceSkewMillis {
		return fmt.Errorf(
			"created_unix_ms: %d is too far from the cluster's time %d: open the session without this field and without a claim",
			createdMillis, u.wallMillis)
	}
	return nil
}

func (u *usedNonces) isExpired(createdMillis uint64) bool {
	return u.wallMillis > maxNonceSkewMillis && createdMillis < uint64(u.wallMillis-maxNonceSkewMillis)
}

// add remembers a nonce that has no row yet.
func (u *usedNonces) add(nonce sessions.Nonce, createdMillis uint64) {
	u.tx.Set(tableUsedNonce, nonceKey(nonce, createdMillis), nil)
	u.count++
	if u.count > u.limits.Nonces {
		u.drop(u.oldest())
	}
}

// rememberEarly remembers a nonce that checkUnused rejects because its creation time lies in the future. The client then opens its
// session without a creation time, and a late copy must stay rejected when that time has come.
//
// Early nonces are added only to a table that is less than half full. They are therefore never dropped ahead of time, which would
// make the cell reject the nonces of all correct clocks.
func (u *usedNonces) rememberEarly(nonce sessions.Nonce, createdMillis uint64) {
	now := uint64(u.wallMillis)
	isEarly := createdMillis > max(now+maxNonceSkewMillis, u.droppedMillis) && createdMillis <= now+maxEarlyNonceMillis
	if !isEarly || u.count >= u.limits.Nonces/2 {
		return
	}
	if _, known := u.store.Row(tableUsedNonce, nonceKey(nonce, createdMillis)); !known {
		u.add(nonce, createdMillis)
	}
}

// dropExpired forgets some of the nonces that are too old to be accepted anyway.
func (u *usedNonces) dropExpired() {
	for range min(u.count, maxNoncesDroppedAtOnce) {
		key := u.oldest()
		if !u.isExpired(binary.BigEndian.Uint64(key)) {
			return
		}
		u.drop(key)
	}
}

// oldest returns the key of the oldest nonce. There must be at least one.
func (u *usedNonces) oldest() (oldest []byte) {
	u.store.Rows(tableUsedNonce, nonceKey(sessions.Nonce{}, 1), func(key, _ string) bool {
		oldest = []byte(key)
		return false
	})
	return oldest
}

// drop forgets the oldest nonce, which has the given key.
func (u *usedNonces) drop(key []byte) {
	u.count--
	u.droppedMillis = binary.BigEndian.Uint64(key)
	u.tx.Unset(tableUsedNonce, key)
	u.tx.Set(tableUsedNonce, nonceKey(sessions.Nonce{}, 0), key[:8])
}

// rebuild counts and validates the rows.
func (u *usedNonces) rebuild() (err error) {
	u.store.Rows(tableUsedNonce, nil, func(key, row string) bool {
		switch {
		case key == string(nonceKey(sessions.Nonce{}, 0)) && len(row) == 8:
			u.droppedMillis = binary.BigEndian.Uint64([]byte(row))
		case len(key) == nonceKeyBytes && row == "" && binary.BigEndian.Uint64([]byte(key)) >= max(1, u.droppedMillis):
			u.count++
		default:
			err = fmt.Errorf("invalid row of a used nonce: key %x, value %x", key, row)
		}
		return err == nil
	})
	return err
}

// check verifies that the fields match the rows.
func (u *usedNonces) check() error {
	stored := usedNonces{commandState: u.commandState}
	if err := stored.rebuild(); err != nil || stored == *u {
		return err
	}
	return fmt.Errorf("the rows have %d used nonces after time %d, but %d after time %d are counted",
		stored.count, stored.droppedMillis, u.count, u.droppedMillis)
}

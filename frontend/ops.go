package frontend

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// Get returns an operation that reads a key or the record of a lock.
func Get(space api.Space, key string) *api.Op {
	return &api.Op{Op: &api.Op_Range{Range: &api.RangeRequest{Space: space, Key: []byte(key)}}}
}

// Put returns an operation that sets a key. Unless session is 0, the key is deleted when that session ends.
func Put(key string, value []byte, session uint64) *api.Op {
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(key), Value: value, Session: session}}}
}

// Delete returns an operation that deletes a key, or a range if end is set. The audit log records deleted ranges.
func Delete(key, end string) *api.Op {
	return &api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(key), RangeEnd: []byte(end)}}}
}

// Unchanged returns a comparison that holds if a key was last changed at a revision. Revision 0 means that the key does not exist.
func Unchanged(key string, revision uint64) *api.Compare {
	return &api.Compare{Target: api.Compare_MOD, Key: []byte(key), Number: revision}
}

// TokenIsCurrent returns a comparison that holds if a token belongs to a current grant of a lock.
func TokenIsCurrent(lock string, token uint64) *api.Compare {
	return &api.Compare{Target: api.Compare_HELD_LOCK, Key: []byte(lock), Number: token}
}

// FirstRecord returns the first record of a range, or nil if the range is empty.
func FirstRecord(r *api.RangeResponse) *api.KeyValue {
	if len(r.GetKvs()) == 0 {
		return nil
	}
	return r.GetKvs()[0]
}

// PrefixEnd returns the end of the range of all keys with a prefix.
func PrefixEnd(prefix string) string { return store.PrefixEnd(prefix) }

// TruncateLabel turns a client's text into a label value of at most maxBytes, without control characters.
func TruncateLabel(text string, maxBytes int) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
	if len(text) <= maxBytes {
		return text
	}
	for !utf8.RuneStart(text[maxBytes]) {
		maxBytes--
	}
	return text[:maxBytes]
}

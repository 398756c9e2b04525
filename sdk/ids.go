package sdk

import (
	"fmt"
	"strconv"
	"strings"
)

// SessionID identifies a session. The cluster assigns it and never reuses it.
type SessionID uint64

// String returns the ID in decimal.
func (id SessionID) String() string { return strconv.FormatUint(uint64(id), 10) }

// maxExactJSONInt is the largest integer that every JSON parser reads without rounding.
const maxExactJSONInt = 1 << 53

// MarshalJSON encodes the ID as a number, or as a string if it exceeds 2^53. Only etcd clients choose such IDs.
func (id SessionID) MarshalJSON() ([]byte, error) {
	if id > maxExactJSONInt {
		return strconv.AppendQuote(nil, id.String()), nil
	}
	return strconv.AppendUint(nil, uint64(id), 10), nil
}

// UnmarshalJSON accepts a number or a string.
func (id *SessionID) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	n, err := strconv.ParseUint(strings.Trim(string(text), `"`), 10, 64)
	if err != nil {
		return fmt.Errorf("session %s: %w", text, err)
	}
	*id = SessionID(n)
	return nil
}

// Token is a fencing token. It is higher than every token that the cluster granted before. Send it to the protected
// resource before the first read, and with every write. See package sdk/fence.
type Token uint64

// String returns the token in decimal.
func (t Token) String() string { return strconv.FormatUint(uint64(t), 10) }

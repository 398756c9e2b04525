// Package bounds has the limits of names, labels and sizes that the command line, the client and the cell share, and the
// words with which the first two refuse what is past them. The cell words its own refusals: old ones are stored.
//
// The package is pure, and imports nothing of Conch.
package bounds

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// The limits, in bytes unless they count things.
const (
	Name     = 512 // of a lock or election
	Locks    = 64  // of one claim
	Reason   = 256 // that an operator gives
	Operator = 128 // the name of one

	Labels     = 16 // of a session or claim
	LabelKey   = 64
	LabelValue = 256
	LabelBytes = 1024 // of all keys and values together

	// Replies is how many responses a cell remembers for a session until the client acknowledges them.
	Replies = 1024

	Key   = 4096
	Value = 3<<19 - 10<<10
)

// CheckName returns an error if a text cannot name a lock or election. It continues the sentence "the name is".
func CheckName(name string) error {
	why := badName(name)
	if why == "" {
		return nil
	}
	return fmt.Errorf("1 to %d bytes of UTF-8 without control characters: %s", Name, why)
}

func badName(name string) string {
	switch {
	case name == "":
		return "it is empty"
	case len(name) > Name:
		return fmt.Sprintf("it has %d bytes", len(name))
	case !utf8.ValidString(name):
		return "it is not UTF-8"
	}
	for i, r := range name {
		if unicode.IsControl(r) {
			return fmt.Sprintf("it has the control character %U at byte %d", r, i)
		}
	}
	return ""
}

// Text reports whether s is UTF-8 of at most so many bytes.
func Text(s string, most int) bool { return len(s) <= most && utf8.ValidString(s) }

// Cell is the length of the name of a cell.
const Cell = 63

// CheckCell returns an error if a text cannot be the name of a cell. Such a name is that of a directory on every system, and
// needs no escaping in a path, a label or a command.
func CheckCell(name string) error {
	ok := name != "" && len(name) <= Cell && name[0] != '-'
	for _, c := range []byte(name) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-')
	}
	if !ok {
		return fmt.Errorf("%.80q cannot be the name of a cell: 1 to %d lower-case letters, digits and hyphens are allowed, and no hyphen at the beginning", name, Cell)
	}
	return nil
}

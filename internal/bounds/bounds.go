// Package bounds defines the limits on names, labels and sizes that the command line, the client and the server
// share. It also has the validation errors of the command line and the client. The server has its own error texts,
// because some of them are stored.
//
// The package is pure, and imports no other Conch package.
package bounds

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Limits shared by client and server, in bytes unless they are counts.
const (
	Name     = 512 // length of a lock or election name
	Locks    = 64  // number of locks in one request
	Reason   = 256 // length of the reason that an operator gives
	Operator = 128 // length of an operator's name

	Labels     = 16 // number of labels of a session or lock request
	LabelKey   = 64
	LabelValue = 256
	LabelBytes = 1024 // total size of all label keys and values

	// Replies is how many responses a cell remembers for a session until the client acknowledges them.
	Replies = 1024

	Key   = 4096
	Value = 3<<19 - 10<<10
)

// CheckName returns an error if name is not a valid lock or election name. The error text completes the sentence
// "the name must be".
func CheckName(name string) error {
	why := nameProblem(name)
	if why == "" {
		return nil
	}
	return fmt.Errorf("1 to %d bytes of UTF-8 without control characters: %s", Name, why)
}

func nameProblem(name string) string {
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

// Text reports whether s is valid UTF-8 and no longer than maxBytes.
func Text(s string, maxBytes int) bool { return len(s) <= maxBytes && utf8.ValidString(s) }

// Cell is the maximum length of a cell name.
const Cell = 63

// CheckCell returns an error if name is not a valid cell name. A valid name works as a directory name on every
// system, and needs no escaping in a path, label or command.
func CheckCell(name string) error {
	ok := name != "" && len(name) <= Cell && name[0] != '-'
	for _, c := range []byte(name) {
		ok = ok && ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-')
	}
	if !ok {
		return fmt.Errorf(
			"invalid cell name %.80q: must be 1 to %d lower-case letters, digits and hyphens, and must not start with a hyphen", name, Cell)
	}
	return nil
}

// Package argcheck checks the arguments that the packages sdk and admin have in common, before a request is sent.
package argcheck

import "github.com/conch-lock/conch/internal/bounds"

// MaxValue is the size limit of a leader's value, in bytes.
const MaxValue = 64 << 10

// Checker checks arguments. E is *sdk.Error, which this package cannot import.
type Checker[E error] struct {
	// Invalid returns the error for a rejected argument of the operation op on the object name.
	Invalid func(op, name, format string, args ...any) E
}

// LockName returns an error if name is not a valid lock name.
func (c Checker[E]) LockName(op, name string) error { return c.Name("a lock", op, name) }

// ElectionName returns an error if name is not a valid election name.
func (c Checker[E]) ElectionName(op, name string) error { return c.Name("an election", op, name) }

// Name returns an error if name is not valid. what is the kind of object, with its article.
func (c Checker[E]) Name(what, op, name string) error {
	if err := bounds.CheckName(name); err != nil {
		return c.Invalid(op, TruncateName(name), "the name of %s must be %v", what, err)
	}
	return nil
}

// Reason returns an error if reason cannot be recorded in the history.
func (c Checker[E]) Reason(op, reason string) error {
	if !bounds.Text(reason, bounds.Reason) {
		return c.Invalid(op, "", "the reason must be at most %d bytes of UTF-8, got %d", bounds.Reason, len(reason))
	}
	return nil
}

// Value returns an error if the value for a lock or election is too large.
func (c Checker[E]) Value(op, name string, value []byte) error {
	if len(value) > MaxValue {
		return c.Invalid(op, name, "value is too large: %d bytes (limit %d)", len(value), MaxValue)
	}
	return nil
}

// TruncateName shortens a long name for use in error messages.
func TruncateName(name string) string {
	if len(name) > 64 {
		return name[:64] + "…"
	}
	return name
}

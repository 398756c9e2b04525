// Package record is the binary encoding of everything that Conch persists: store rows, log entries and snapshots.
//
// Numbers are varints, and strings are length-prefixed. A Reader never panics and never allocates more than the size of its
// input. It keeps the first error, and every later read returns a zero value.
//
// # One function for both directions
//
// Most records list their fields once, in a function that takes a [Codec]. With an [Encoder] the function appends the fields,
// and with a [Decoder] it fills them:
//
//	func (g *Grant) serialize(c record.Codec) record.Codec {
//		record.String(&c, &g.To, &g.Role)
//		g.Within.serialize(&c)
//		return c
//	}
//
//	b = g.serialize(record.Encoder(b)).Encoded()
//	g.serialize(record.Decoder(r))
//
// A second function of the same form lists the optional, numbered fields, using [Codec.Field] and [Flag]. To decode them,
// [FieldReader] runs that function once for each field of a block.
//
// Such a function may assign to its record only while [Codec.Decoding], because several goroutines may encode one value. It
// takes and returns the Codec by value, because a pointer would escape to the heap in a call through an interface. Functions for
// parts of a record take the pointer.
//
// Records on the hot path of every lock, and records whose two directions differ, have a pair of functions instead: one uses the
// Append functions, and the other a [Reader]. Both styles produce the same bytes.
package record

import (
	"encoding/binary"
	"fmt"
)

// AppendString appends s, prefixed by its length.
func AppendString[T ~string | ~[]byte](b []byte, s T) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// AppendUint appends n as an unsigned varint.
func AppendUint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](b []byte, n T) []byte {
	return binary.AppendUvarint(b, uint64(n))
}

// AppendInt appends n as a signed varint.
func AppendInt[T ~int64](b []byte, n T) []byte { return binary.AppendVarint(b, int64(n)) }

// AppendBool appends one byte, 0 or 1.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Reader decodes values that were encoded by the Append functions.
type Reader struct {
	unread   []byte
	inputLen int // length of the input, for the position in errors
	err      error
}

// NewReader returns a Reader for b. b must not change while slices returned by the Reader are in use.
func NewReader(b []byte) *Reader { return &Reader{unread: b, inputLen: len(b)} }

// Reset discards the Reader's state and makes it read from b.
func (r *Reader) Reset(b []byte) { *r = Reader{unread: b, inputLen: len(b)} }

// Err returns the first decoding error, or nil.
func (r *Reader) Err() error { return r.err }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.unread) }

// Done returns the first decoding error, or an error if unread bytes remain.
func (r *Reader) Done() error {
	if r.err == nil && len(r.unread) > 0 {
		r.Fail("%d bytes too many", len(r.unread))
	}
	return r.err
}

// Fail records a validation error and discards the remaining input. An earlier error takes precedence.
func (r *Reader) Fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("record: byte %d of %d: %w", r.inputLen-len(r.unread), r.inputLen, fmt.Errorf(format, args...))
	}
	r.unread = nil
}

// Uint reads an unsigned varint.
func (r *Reader) Uint() uint64 {
	if len(r.unread) > 0 && r.unread[0] < 0x80 { // the common case, inlined
		v := r.unread[0]
		r.unread = r.unread[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(r.unread)
	if n <= 0 {
		r.Fail("not a varint")
		return 0
	}
	r.unread = r.unread[n:]
	return v
}

// Uint32 reads an unsigned varint that must fit 32 bits.
func (r *Reader) Uint32() uint32 {
	v := r.Uint()
	if v > 1<<32-1 {
		r.Fail("%d is over 32 bits", v)
		return 0
	}
	return uint32(v)
}

// Int reads a signed varint.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.unread)
	if n <= 0 {
		r.Fail("not a varint")
		return 0
	}
	r.unread = r.unread[n:]
	return v
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.unread) == 0 {
		r.Fail("a byte is missing")
		return 0
	}
	v := r.unread[0]
	r.unread = r.unread[1:]
	return v
}

// Bool reads a byte that must be 0 or 1.
func (r *Reader) Bool() bool {
	switch v := r.Byte(); v {
	case 0:
		return false
	case 1:
		return true
	default:
		r.Fail("%d is not a bool", v)
		return false
	}
}

// Bytes reads a length-prefixed byte slice, which shares memory with the input.
func (r *Reader) Bytes() []byte {
	n := r.Uint()
	if n > uint64(len(r.unread)) {
		r.Fail("%d bytes wanted, %d left", n, len(r.unread))
		return nil
	}
	v := r.unread[:n:n]
	r.unread = r.unread[n:]
	return v
}

// String reads a length-prefixed string, and copies it.
func (r *Reader) String() string { return string(r.Bytes()) }

// Count reads the number of elements that follow. Each element takes at least one byte, so Count fails if the number exceeds the
// remaining input; a corrupt count thus cannot cause a large allocation.
func (r *Reader) Count() int {
	n := r.Uint()
	if n > uint64(len(r.unread)) {
		r.Fail("%d elements wanted, %d bytes left", n, len(r.unread))
		return 0
	}
	return int(n)
}

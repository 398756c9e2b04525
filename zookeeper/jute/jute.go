// Package jute reads and writes the fields of ZooKeeper's messages: big-endian numbers, and texts and lists behind
// their length, which is -1 for one that is absent.
package jute

import (
	"encoding/binary"
	"errors"
)

// ErrShort means that a message ends within a field, or that a length is more than the message has.
var ErrShort = errors.New("the message is truncated")

// Reader reads the fields of one message. After the first failure it returns zeros.
type Reader struct {
	rest []byte
	err  error
}

// NewReader begins to read a message.
func NewReader(message []byte) *Reader { return &Reader{rest: message} }

// Err returns the first failure.
func (r *Reader) Err() error { return r.err }

// Len is how many bytes are left.
func (r *Reader) Len() int { return len(r.rest) }

// Fail ends the reading with an error, unless it has ended before.
func (r *Reader) Fail(err error) {
	if r.rest = nil; r.err == nil {
		r.err = err
	}
}

func (r *Reader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.Fail(ErrShort)
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// Bool reads one byte.
func (r *Reader) Bool() bool {
	b := r.take(1)
	return b != nil && b[0] != 0
}

// Int reads four bytes.
func (r *Reader) Int() int32 {
	if b := r.take(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// Long reads eight bytes.
func (r *Reader) Long() int64 {
	if b := r.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// Bytes reads a buffer, which shares memory with the message. An absent one is nil, and an empty one is not.
func (r *Reader) Bytes() []byte {
	n := r.Int()
	if n == -1 {
		return nil
	}
	return r.take(int(n))
}

// Text reads a string; an absent one is empty.
func (r *Reader) Text() string { return string(r.Bytes()) }

// Count reads the length of a list whose elements have at least so many bytes; an absent one is empty.
func (r *Reader) Count(least int) int {
	n := int(r.Int())
	if n < -1 || n > len(r.rest)/least {
		r.Fail(ErrShort)
		return 0
	}
	return max(n, 0)
}

// Texts reads a list of strings.
func (r *Reader) Texts() (list []string) {
	for range r.Count(4) {
		list = append(list, r.Text())
	}
	return list
}

// Writer gathers messages, each behind its length.
type Writer struct {
	Buffer []byte
	start  int // of the message that is being written
}

// Begin begins a message.
func (w *Writer) Begin() {
	w.start = len(w.Buffer)
	w.Int(0)
}

// End ends the message, and writes its length.
func (w *Writer) End() {
	binary.BigEndian.PutUint32(w.Buffer[w.start:], uint32(len(w.Buffer)-w.start-4))
}

// Bool writes one byte.
func (w *Writer) Bool(v bool) {
	var b byte
	if v {
		b = 1
	}
	w.Buffer = append(w.Buffer, b)
}

// Int writes four bytes.
func (w *Writer) Int(v int32) { w.Buffer = binary.BigEndian.AppendUint32(w.Buffer, uint32(v)) }

// Long writes eight bytes.
func (w *Writer) Long(v int64) { w.Buffer = binary.BigEndian.AppendUint64(w.Buffer, uint64(v)) }

// Bytes writes a buffer; nil is an absent one.
func (w *Writer) Bytes(v []byte) {
	if v == nil {
		w.Int(-1)
		return
	}
	w.Int(int32(len(v)))
	w.Buffer = append(w.Buffer, v...)
}

// Text writes a string.
func (w *Writer) Text(v string) {
	w.Int(int32(len(v)))
	w.Buffer = append(w.Buffer, v...)
}

// Texts writes a list of strings.
func (w *Writer) Texts(list []string) {
	w.Int(int32(len(list)))
	for _, v := range list {
		w.Text(v)
	}
}

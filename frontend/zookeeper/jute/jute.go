// Package jute encodes and decodes the fields of ZooKeeper's messages. Numbers are big-endian. Strings, buffers and lists have a
// length prefix, which is -1 for null.
package jute

import (
	"encoding/binary"
	"errors"
)

// ErrShort means that a message ends in the middle of a field, or that a length prefix exceeds the rest of the message.
var ErrShort = errors.New("the message is truncated")

// Reader reads the fields of one message. After the first failure it returns zeros.
type Reader struct {
	unread []byte
	err    error
}

// NewReader returns a Reader for message.
func NewReader(message []byte) *Reader { return &Reader{unread: message} }

// Err returns the first failure.
func (r *Reader) Err() error { return r.err }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.unread) }

// Fail stops reading, and records err unless there is an earlier error.
func (r *Reader) Fail(err error) {
	r.unread = nil
	if r.err == nil {
		r.err = err
	}
}

func (r *Reader) readBytes(n int) []byte {
	if n < 0 || n > len(r.unread) {
		r.Fail(ErrShort)
		return nil
	}
	b := r.unread[:n:n]
	r.unread = r.unread[n:]
	return b
}

// Bool reads one byte.
func (r *Reader) Bool() bool {
	b := r.readBytes(1)
	return b != nil && b[0] != 0
}

// Int reads four bytes.
func (r *Reader) Int() int32 {
	if b := r.readBytes(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// Long reads eight bytes.
func (r *Reader) Long() int64 {
	if b := r.readBytes(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// Bytes reads a buffer, which shares memory with the message. A null buffer is returned as nil, and an empty buffer as a non-nil
// slice.
func (r *Reader) Bytes() []byte {
	n := r.Int()
	if n == -1 {
		return nil
	}
	return r.readBytes(int(n))
}

// Text reads a string. A null string is returned as "".
func (r *Reader) Text() string { return string(r.Bytes()) }

// Count reads the length of a list whose elements take at least minElementBytes each. A null list has length 0.
func (r *Reader) Count(minElementBytes int) int {
	n := int(r.Int())
	if n < -1 || n > len(r.unread)/minElementBytes {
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

// Writer appends length-prefixed messages to Buffer.
type Writer struct {
	Buffer       []byte
	messageStart int // offset in Buffer of the message that is being written
}

// Begin starts a message by reserving space for its length prefix.
func (w *Writer) Begin() {
	w.messageStart = len(w.Buffer)
	w.Int(0)
}

// End ends the message, and writes its length.
func (w *Writer) End() {
	binary.BigEndian.PutUint32(w.Buffer[w.messageStart:], uint32(len(w.Buffer)-w.messageStart-4))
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

// Bytes writes a buffer. A nil slice is written as null.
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

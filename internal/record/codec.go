package record

import (
	"encoding/binary"
	"slices"
)

// Codec lets one function both encode and decode a record: the function lists the record's fields, and the Codec writes or reads
// them. See the package comment for an example.
type Codec struct {
	buf        []byte  // the output, when encoding
	reader     *Reader // the input, when decoding; nil when encoding
	field      Field   // the numbered field being written, or the decoded field that is not yet consumed; 0 for none
	fieldStart int     // when encoding, the offset in buf at which the value of the open field begins
	level      uint8   // when decoding, the feature level of the reading cell; 0 accepts all levels
}

// Encoder returns a Codec that appends to b. It never modifies the fields that it encodes.
func Encoder(b []byte) Codec { return Codec{buf: b} }

// Decoder returns a Codec that reads from r, which keeps the first error.
func Decoder(r *Reader) Codec { return Codec{reader: r} }

// DecoderAt is like Decoder, but rejects data that is newer than the given feature level; see [Codec.Tail].
func DecoderAt(r *Reader, level uint8) Codec { return Codec{reader: r, level: level} }

// Encoded returns the buffer that was passed to Encoder, followed by everything encoded since.
func (c Codec) Encoded() []byte {
	if c.field != 0 {
		c.closeField()
	}
	return c.buf
}

// Decoding reports whether c decodes rather than encodes.
func (c *Codec) Decoding() bool { return c.reader != nil }

// Below reports whether c decodes for a cell whose feature level is lower than level.
func (c *Codec) Below(level uint8) bool { return c.level != 0 && c.level < level }

// Fail rejects the input, like [Reader.Fail]. An Encoder ignores the call, and also encodes invalid values.
func (c *Codec) Fail(format string, args ...any) {
	if c.reader != nil {
		c.reader.Fail(format, args...)
	}
}

// Pair calls write when encoding and read when decoding. It adapts types that have separate append and read functions.
func (c *Codec) Pair(write func(b []byte) []byte, read func(r *Reader)) {
	if c.reader == nil {
		c.buf = write(c.buf)
	} else {
		read(c.reader)
	}
}

// Tail reports whether to encode or decode the unnumbered fields that a feature level appended to a record. An Encoder writes
// them if used is true. A Decoder reads them if input remains, except below that level, where the remaining bytes are an error.
func (c *Codec) Tail(level uint8, used bool) bool {
	if c.reader == nil {
		return used
	}
	return c.reader.Len() > 0 && !c.Below(level)
}

// Uint encodes or decodes each field as an unsigned varint.
func Uint[T ~uint64 | ~int64](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.reader == nil {
			c.buf = AppendUint(c.buf, uint64(*p))
		} else {
			*p = T(c.reader.Uint())
		}
	}
}

// Int encodes or decodes each field as a signed varint.
func Int[T ~int64](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.reader == nil {
			c.buf = AppendInt(c.buf, *p)
		} else {
			*p = T(c.reader.Int())
		}
	}
}

// Byte encodes or decodes one byte.
func Byte[T ~uint8](c *Codec, p *T) {
	if c.reader == nil {
		c.buf = append(c.buf, byte(*p))
	} else {
		*p = T(c.reader.Byte())
	}
}

// Bool encodes or decodes each field as a byte that must be 0 or 1.
func Bool(c *Codec, fields ...*bool) {
	for _, p := range fields {
		if c.reader == nil {
			c.buf = AppendBool(c.buf, *p)
		} else {
			*p = c.reader.Bool()
		}
	}
}

// String encodes or decodes each field as a length-prefixed string.
func String[T ~string](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.reader == nil {
			c.buf = AppendString(c.buf, *p)
		} else {
			*p = T(c.reader.String())
		}
	}
}

// Bytes encodes or decodes a length-prefixed byte slice. A Decoder copies the bytes, and yields nil for length 0.
func Bytes(c *Codec, p *[]byte) {
	if c.reader == nil {
		c.buf = AppendString(c.buf, *p)
	} else {
		*p = append([]byte(nil), c.reader.Bytes()...)
	}
}

// Array encodes or decodes a fixed-size byte array, such as a hash, without a length prefix.
func Array(c *Codec, array []byte) {
	if c.reader == nil {
		c.buf = append(c.buf, array...)
		return
	}
	for i := range array {
		array[i] = c.reader.Byte()
	}
}

// Pointer returns *p, so that the caller can encode or decode its fields. A Decoder first allocates a new value.
func Pointer[T any](c *Codec, p **T) *T {
	if c.reader != nil {
		*p = new(T)
	}
	return *p
}

// Count encodes or decodes the number of elements that follow. An Encoder returns n, and a Decoder returns the result of
// [Reader.Count].
func (c *Codec) Count(n int) int {
	if c.reader != nil {
		return c.reader.Count()
	}
	c.buf = AppendUint(c.buf, uint64(n))
	return n
}

// List encodes or decodes the length of a list and returns it, so that the caller can loop over the elements. A Decoder
// allocates the slice.
func List[T any](c *Codec, list *[]T) int { return Elements(c, list, c.Count(len(*list))) }

// ListUpTo is like List, but a Decoder rejects more than limit elements. The error starts with the format counted, whose %d is
// the length.
func ListUpTo[T any](c *Codec, list *[]T, limit int, counted string) int {
	n := c.Count(len(*list))
	if c.reader != nil && n > limit {
		c.reader.Fail(counted+": at most %d are allowed", n, limit)
		return 0
	}
	return Elements(c, list, n)
}

// Elements is like List, for a caller that has already handled the length n with [Codec.Count] in order to validate it.
func Elements[T any](c *Codec, list *[]T, n int) int {
	if c.reader != nil && n > 0 {
		*list = make([]T, n)
	}
	return n
}

// Field reports whether to encode or decode the value of the numbered field f. The value extends to the next call of Field or
// [Flag]. An Encoder omits the field if used is false or the value is empty. Fields must be listed in ascending order.
func (c *Codec) Field(f Field, used bool) bool {
	if c.reader != nil {
		found := c.field == f
		if found {
			c.field = 0
		}
		return found
	}
	if c.field != 0 {
		c.closeField()
	}
	if used {
		c.field, c.fieldStart = f, len(c.buf)
	}
	return used
}

// Flag encodes or decodes a boolean as a numbered field without a value, which is present if *p is true.
func Flag[T ~bool](c *Codec, f Field, p *T) {
	switch {
	case !c.Field(f, bool(*p)):
	case c.reader == nil:
		c.buf, c.field = AppendField(c.buf, f, ""), 0
	default:
		*p = true
	}
}

// closeField inserts the number and length of the open field before its value.
func (c *Codec) closeField() {
	if n := len(c.buf) - c.fieldStart; n > 0 {
		var memory [2 * binary.MaxVarintLen64]byte
		c.buf = slices.Insert(c.buf, c.fieldStart, AppendUint(AppendUint(memory[:0], c.field), uint64(n))...)
	}
	c.field = 0
}

// FieldReader adapts a Codec function for numbered fields to the callback that [Reader.Block] and [ReadFields] expect.
func FieldReader(fields func(Codec) Codec) func(f Field, value *Reader) bool {
	return func(f Field, value *Reader) bool { return fields(Codec{reader: value, field: f}).field == 0 }
}

package record

import (
	"encoding/binary"
	"slices"
)

// Codec encodes or decodes the fields that a function names with it. The package comment shows such a function.
type Codec struct {
	b     []byte  // encoding: the output
	r     *Reader // decoding: the input; nil while encoding
	field Field   // encoding: the numbered field that is open; decoding: the one in r, until it is taken; 0: none
	start int     // encoding: where the value of the open field begins in b
	level uint8   // decoding: that of the cell which reads; 0: any
}

// Encoder returns a Codec that appends to b. It never writes to the fields that it is given.
func Encoder(b []byte) Codec { return Codec{b: b} }

// Decoder returns a Codec that reads from r, which keeps the first error.
func Decoder(r *Reader) Codec { return Codec{r: r} }

// DecoderAt is Decoder for a cell at a level, which must refuse what is newer: see [Codec.Tail].
func DecoderAt(r *Reader, level uint8) Codec { return Codec{r: r, level: level} }

// Encoded returns the bytes that the Encoder was given, with all that it has appended.
func (c Codec) Encoded() []byte {
	if c.field != 0 {
		c.closeField()
	}
	return c.b
}

// Decoding reports whether c fills the fields.
func (c *Codec) Decoding() bool { return c.r != nil }

// Below reports whether c decodes for a cell below a level.
func (c *Codec) Below(level uint8) bool { return c.level != 0 && c.level < level }

// Fail refuses the input, as [Reader.Fail] does. An Encoder ignores it, and encodes invalid values, too.
func (c *Codec) Fail(format string, args ...any) {
	if c.r != nil {
		c.r.Fail(format, args...)
	}
}

// Pair codes a part that has one function to append it and another to read it.
func (c *Codec) Pair(write func(b []byte) []byte, read func(r *Reader)) {
	if c.r == nil {
		c.b = write(c.b)
	} else {
		read(c.r)
	}
}

// Tail reports whether to code fields that a level has added at the end of a record, without numbers. An Encoder codes
// them if they are used. A Decoder does if bytes are left, except below that level, where these bytes are too many.
func (c *Codec) Tail(level uint8, used bool) bool {
	if c.r == nil {
		return used
	}
	return c.r.Len() > 0 && !c.Below(level)
}

// Uint codes numbers as unsigned varints.
func Uint[T ~uint64 | ~int64](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.r == nil {
			c.b = AppendUint(c.b, uint64(*p))
		} else {
			*p = T(c.r.Uint())
		}
	}
}

// Int codes numbers as signed varints.
func Int[T ~int64](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.r == nil {
			c.b = AppendInt(c.b, *p)
		} else {
			*p = T(c.r.Int())
		}
	}
}

// Byte codes one byte.
func Byte[T ~uint8](c *Codec, p *T) {
	if c.r == nil {
		c.b = append(c.b, byte(*p))
	} else {
		*p = T(c.r.Byte())
	}
}

// Bool codes each value as a byte that must be 0 or 1.
func Bool(c *Codec, fields ...*bool) {
	for _, p := range fields {
		if c.r == nil {
			c.b = AppendBool(c.b, *p)
		} else {
			*p = c.r.Bool()
		}
	}
}

// String codes strings, each behind its length.
func String[T ~string](c *Codec, fields ...*T) {
	for _, p := range fields {
		if c.r == nil {
			c.b = AppendString(c.b, *p)
		} else {
			*p = T(c.r.String())
		}
	}
}

// Bytes codes bytes behind their length. A Decoder copies them, and leaves nil for none.
func Bytes(c *Codec, p *[]byte) {
	if c.r == nil {
		c.b = AppendString(c.b, *p)
	} else {
		*p = append([]byte(nil), c.r.Bytes()...)
	}
}

// Array codes the bytes of an array, such as a hash, without a length.
func Array(c *Codec, array []byte) {
	if c.r == nil {
		c.b = append(c.b, array...)
		return
	}
	for i := range array {
		array[i] = c.r.Byte()
	}
}

// Pointer returns *p, whose fields the caller codes next. A Decoder allocates it first.
func Pointer[T any](c *Codec, p **T) *T {
	if c.r != nil {
		*p = new(T)
	}
	return *p
}

// Count codes the number of elements that follow, and returns it: n, or what [Reader.Count] reads.
func (c *Codec) Count(n int) int {
	if c.r != nil {
		return c.r.Count()
	}
	c.b = AppendUint(c.b, uint64(n))
	return n
}

// List codes the length of a list and returns it; the caller codes the elements next. A Decoder allocates them first.
func List[T any](c *Codec, list *[]T) int { return Elements(c, list, c.Count(len(*list))) }

// ListUpTo is List with a bound for a Decoder. Its error begins with counted, in which %d is the length.
func ListUpTo[T any](c *Codec, list *[]T, most int, counted string) int {
	n := c.Count(len(*list))
	if c.r != nil && n > most {
		c.r.Fail(counted+": at most %d are allowed", n, most)
		return 0
	}
	return Elements(c, list, n)
}

// Elements is List for a caller that has coded the length n with [Codec.Count], to check it.
func Elements[T any](c *Codec, list *[]T, n int) int {
	if c.r != nil && n > 0 {
		*list = make([]T, n)
	}
	return n
}

// Field reports whether to code the value of a numbered field: all that is coded up to the next Field or [Flag]. An
// Encoder leaves the field out if it is not used, or if its value has no bytes. Name the fields in rising order.
func (c *Codec) Field(f Field, used bool) bool {
	if c.r != nil {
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
		c.field, c.start = f, len(c.b)
	}
	return used
}

// Flag codes a numbered field without a value, which is there if *p is true.
func Flag[T ~bool](c *Codec, f Field, p *T) {
	switch {
	case !c.Field(f, bool(*p)):
	case c.r == nil:
		c.b, c.field = AppendField(c.b, f, ""), 0
	default:
		*p = true
	}
}

// closeField puts the number and the length of the open field in front of its value.
func (c *Codec) closeField() {
	if n := len(c.b) - c.start; n > 0 {
		var memory [2 * binary.MaxVarintLen64]byte
		c.b = slices.Insert(c.b, c.start, AppendUint(AppendUint(memory[:0], c.field), uint64(n))...)
	}
	c.field = 0
}

// FieldReader turns a function that codes numbered fields into what [Reader.Block] and [ReadFields] call with each field.
func FieldReader(fields func(Codec) Codec) func(f Field, value *Reader) bool {
	return func(f Field, value *Reader) bool { return fields(Codec{r: value, field: f}).field == 0 }
}

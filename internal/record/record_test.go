package record

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// values holds one result of each method of a Reader.
type values struct {
	Uint   uint64
	Int    int64
	Text   string
	Byte   byte
	Bool   bool
	Count  int
	Uint32 uint32
}

// TestValuesRoundTripAndTruncationIsDetected checks that values are read back unchanged, and that every shorter input fails.
func TestValuesRoundTripAndTruncationIsDetected(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		u, i := rapid.Uint64().Draw(rt, "u"), rapid.Int64().Draw(rt, "i")
		s, v := rapid.String().Draw(rt, "s"), rapid.Bool().Draw(rt, "v")
		b := AppendBool(AppendString(AppendInt(AppendUint(nil, u), i), s), v)
		r := NewReader(b)
		if got, want := [...]any{r.Uint(), r.Int(), r.String(), r.Bool()}, [...]any{u, i, s, v}; got != want {
			rt.Fatalf("the decoded values are %#v, want %#v (error: %v)", got, want, r.Err())
		}
		if err := r.Done(); err != nil {
			rt.Fatalf("Done returned %v after all values were read, want no error", err)
		}
		for cut := range b {
			r.Reset(b[:cut])
			r.Uint()
			r.Int()
			_ = r.String()
			r.Bool()
			if err := r.Done(); !strings.Contains(fmt.Sprint(err), "record: byte") {
				rt.Fatalf("reading %d of %d bytes returned %v, want an error that names the byte offset", cut, len(b), err)
			}
		}
	})
}

func TestReaderReportsErrorAndThenReturnsZeros(t *testing.T) {
	for _, x := range []struct {
		b    []byte
		read func(*Reader)
		want string
	}{
		{nil, func(r *Reader) { r.Byte() }, "record: byte 0 of 0: a byte is missing"},
		{[]byte{2}, func(r *Reader) { r.Bool() }, "record: byte 1 of 1: 2 is not a bool"},
		{[]byte{5, 1}, func(r *Reader) { r.Bytes() }, "record: byte 1 of 2: 5 bytes wanted, 1 left"},
		{[]byte{9, 1}, func(r *Reader) { r.Count() }, "record: byte 1 of 2: 9 elements wanted, 1 bytes left"},
		{[]byte{0x80, 0x80, 0x80, 0x80, 0x10}, func(r *Reader) { r.Uint32() }, "record: byte 5 of 5: 4294967296 is over 32 bits"},
		{bytes.Repeat([]byte{0xff}, 11), func(r *Reader) { r.Uint() }, "record: byte 0 of 11: not a varint"},
		{[]byte{1, 2}, func(r *Reader) { r.Uint() }, "record: byte 1 of 2: 1 bytes too many"},
	} {
		r := NewReader(x.b)
		x.read(r)
		if err := r.Done(); err == nil || err.Error() != x.want {
			t.Errorf("reading %x returned the error %v, want %q", x.b, err, x.want)
		}
		got := values{Uint: r.Uint(), Int: r.Int(), Text: r.String(), Byte: r.Byte(), Bool: r.Bool(), Count: r.Count()}
		if got != (values{}) {
			t.Errorf("after the error in %x, the reader returned %+v, want only zero values", x.b, got)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte{1, 2, 3}, []byte{0, 1, 2, 3, 4, 5, 6})
	valid := []byte{1, 2, 3, 1, 1, 'x', 0, 7}
	f.Add(valid, []byte{0, 1, 2, 3, 4, 5, 6})
	r := NewReader(valid)
	got := values{
		Uint: r.Uint(), Int: r.Int(), Byte: r.Byte(), Bool: r.Bool(), Text: string(r.Bytes()), Count: r.Count(), Uint32: r.Uint32(),
	}
	if want := (values{Uint: 1, Int: 1, Byte: 3, Bool: true, Text: "x", Uint32: 7}); got != want {
		f.Fatalf("the valid seed was read as %+v, want %+v (error: %v)", got, want, r.Err())
	}
	f.Fuzz(func(t *testing.T, b, how []byte) {
		r := NewReader(b)
		for _, h := range how {
			before := r.Len()
			switch h % 7 {
			case 0:
				r.Uint()
			case 1:
				r.Int()
			case 2:
				r.Byte()
			case 3:
				r.Bool()
			case 4:
				if n := len(r.Bytes()); n > before {
					t.Fatalf("Bytes returned %d bytes, want at most the %d that remained", n, before)
				}
			case 5:
				if n := r.Count(); n > before {
					t.Fatalf("Count returned %d elements, want at most the %d bytes that remained", n, before)
				}
			case 6:
				r.Uint32()
			}
			if r.Len() > before {
				t.Fatalf("%d bytes remain after a read, want at most %d", r.Len(), before)
			}
			if r.Err() != nil && r.Len() > 0 {
				t.Fatalf("%d bytes remain after the error %v, want 0", r.Len(), r.Err())
			}
		}
	})
}

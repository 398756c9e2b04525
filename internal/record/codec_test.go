package record

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// sample has a field of each sort.
type sample struct {
	N       uint64
	I       int64
	Kind    uint8
	On      bool
	Value   []byte
	Hash    [2]byte
	Names   []string
	Next    *int64
	By      string // new in level 3
	Until   int64  // numbered, as those that follow
	Comment string
	Ended   bool
}

type coded interface {
	serialize(c Codec) Codec
	fields(c Codec) Codec
}

func (s *sample) serialize(c Codec) Codec {
	Uint(&c, &s.N)
	Int(&c, &s.I)
	Byte(&c, &s.Kind)
	Bool(&c, &s.On)
	Bytes(&c, &s.Value)
	Array(&c, s.Hash[:])
	for i := range ListUpTo(&c, &s.Names, 2, "%d names") {
		String(&c, &s.Names[i])
	}
	if s.On {
		Int(&c, Pointer(&c, &s.Next))
	}
	if c.Tail(3, s.By != "") {
		String(&c, &s.By)
	}
	return c
}

func (s *sample) fields(c Codec) Codec {
	if c.Field(GrantUntil, s.Until != 0) {
		Int(&c, &s.Until)
	}
	if c.Field(Identity, true) {
		c.Pair(func(b []byte) []byte { return append(b, s.Comment...) }, func(r *Reader) { s.Comment = r.Rest() })
	}
	Flag(&c, Ended, &s.Ended)
	return c
}

// appended encodes a sample with the Append functions.
func (s *sample) appended() (b, block []byte) {
	b = AppendBool(append(AppendInt(AppendUint(b, s.N), s.I), s.Kind), s.On)
	b = AppendUint(append(AppendString(b, s.Value), s.Hash[:]...), uint64(len(s.Names)))
	for _, name := range s.Names {
		b = AppendString(b, name)
	}
	if s.On {
		b = AppendInt(b, *s.Next)
	}
	if s.By != "" {
		b = AppendString(b, s.By)
	}
	if s.Until != 0 {
		block = AppendField(block, GrantUntil, AppendInt(nil, s.Until))
	}
	if s.Comment != "" {
		block = AppendField(block, Identity, s.Comment)
	}
	if s.Ended {
		block = AppendField(block, Ended, "")
	}
	return b, block
}

// TestEncoderMatchesAppendFunctionsAndDecoderRestoresValue checks that an Encoder produces the same bytes as the Append functions, and that
// a Decoder restores the value.
func TestEncoderMatchesAppendFunctionsAndDecoderRestoresValue(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := rapid.Make[sample]().Draw(rt, "sample")
		s.Value, s.Names = append([]byte(nil), s.Value...), append([]string(nil), s.Names[:min(len(s.Names), 2)]...)
		// Also cover strings whose length takes two bytes to encode.
		s.Comment = strings.Repeat(s.Comment, rapid.IntRange(0, 200).Draw(rt, "times"))
		s.On = s.Next != nil
		b, block := s.appended()
		if got := s.serialize(Encoder([]byte("x"))).Encoded(); string(got) != "x"+string(b) {
			rt.Fatalf("the Encoder produced the record %x, want %x as from the Append functions", got, "x"+string(b))
		}
		if got := s.fields(Encoder([]byte("x"))).Encoded(); string(got) != "x"+string(block) {
			rt.Fatalf("the Encoder produced the field block %x, want %x as from the Append functions", got, "x"+string(block))
		}
		var got sample
		r := NewReader(b)
		got.serialize(Decoder(r))
		err := r.Done()
		if err == nil && len(block) > 0 {
			err = ReadFields(block, FieldReader(got.fields))
		}
		clear(b) // The decoded value must not share memory with the input.
		if err != nil || !reflect.DeepEqual(got, s) {
			rt.Fatalf("the decoded sample is %+v, error %v, want %+v and no error", got, err, s)
		}
	})
}

func TestDecoderRejectsInvalidRecords(t *testing.T) {
	for _, c := range []struct {
		sample sample
		level  uint8
		want   string
	}{
		{sample{Names: []string{"a", "b", "c"}}, 3, "3 names: at most 2 are allowed"},
		{sample{By: "ann"}, 2, "4 bytes too many"},
	} {
		r := NewReader(c.sample.serialize(Encoder(nil)).Encoded())
		new(sample).serialize(DecoderAt(r, c.level))
		if err := r.Done(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("decoding %+v at feature level %d returned the error %v, want an error that contains %q",
				c.sample, c.level, err, c.want)
		}
	}
	if err := ReadFields(AppendField(nil, OfLock, ""), FieldReader(new(sample).fields)); !errors.Is(err, ErrField) {
		t.Errorf("reading a field of another record returned %v, want ErrField", err)
	}
	if err := ReadFields(AppendField(nil, Ended, ""), FieldReader(new(sample).fields)); err != nil {
		t.Fatalf("a valid flag was rejected: %v", err)
	}
	err := ReadFields(AppendField(nil, Ended, "x"), FieldReader(new(sample).fields))
	if !strings.Contains(fmt.Sprint(err), "1 bytes too many") {
		t.Errorf(`reading a flag with a value returned %v, want an error that contains "1 bytes too many"`, err)
	}
}

// TestEncoderAllocatesNothing checks that an Encoder does not allocate, even when it is called through an interface, as it is for
// commands.
func TestEncoderAllocatesNothing(t *testing.T) {
	s := &sample{On: true, Next: new(int64), Names: []string{"a"}, By: "ann", Until: 7, Comment: "c", Ended: true}
	all, memory := []coded{s, s}, make([]byte, 0, 256)
	var got []byte
	allocs := testing.AllocsPerRun(10, func() {
		for _, x := range all {
			got = x.fields(x.serialize(Encoder(memory))).Encoded()
		}
	})
	if b, block := s.appended(); allocs != 0 || !bytes.Equal(got, append(b, block...)) {
		t.Errorf("encoding took %v allocations and gave %x, want 0 and %x%x", allocs, got, b, block)
	}
}

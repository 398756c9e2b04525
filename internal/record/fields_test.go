package record

import (
	"errors"
	"strings"
	"testing"
)

func TestFieldBlockRoundTripsAndInvalidBlocksAreRejected(t *testing.T) {
	block := AppendField(AppendField(nil, PermissionFields, "abc"), GrantUntil, AppendInt(nil, int64(-5)))
	row := AppendBlock([]byte{1}, block)
	var text string
	var n int64
	read := func(f Field, v *Reader) bool {
		switch f {
		case PermissionFields:
			text = v.Rest()
		case GrantUntil:
			n = v.Int()
		default:
			return false
		}
		return true
	}
	r := NewReader(row)
	r.Byte()
	r.Block(read)
	if err := r.Done(); err != nil {
		t.Errorf("reading a valid block failed: %v", err)
	}
	if text != "abc" || n != -5 {
		t.Errorf("the decoded text field is %q and the integer field is %d, want abc and -5", text, n)
	}
	if b := AppendBlock([]byte{1}, nil); len(b) != 1 {
		t.Errorf("an empty block takes %d bytes, want 0", len(b)-1)
	}
	for _, x := range []struct {
		block []byte
		want  string
	}{
		{nil, "left out"},
		{AppendField(AppendField(nil, GrantUntil, "\x02"), PermissionFields, "x"), "stands behind"},
		{AppendField(nil, GrantUntil, "\x02\x02"), "1 bytes too many"},
		{[]byte{byte(GrantUntil), 5, 1}, "5 bytes wanted"},
		{AppendField(nil, 9999, "x"), "field 9999 is not known"},
	} {
		err := ReadFields(x.block, read)
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("ReadFields(%x) returned %v, want an error that contains %q", x.block, err, x.want)
		}
		if got, want := errors.Is(err, ErrField), strings.Contains(x.want, "known"); got != want {
			t.Errorf("ReadFields(%x) returned the error %v; errors.Is(err, ErrField) = %t, want %t", x.block, err, got, want)
		}
	}
}

// TestBlockLevelIsHighestFeatureLevelOfItsFields checks that a block requires the feature level of its newest field, wherever that field
// is.
func TestBlockLevelIsHighestFeatureLevelOfItsFields(t *testing.T) {
	defer func(level uint8) { fieldLevels[GrantUntil] = level }(fieldLevels[GrantUntil])
	fieldLevels[GrantUntil] = 9
	older, newer := AppendField(nil, IssuerApart, ""), AppendField(nil, GrantUntil, "\x02")
	nested := func(blocks ...[]byte) []byte {
		var value []byte
		for i, block := range blocks {
			value = AppendBlock(AppendUint(value, uint64(i)), block)
		}
		return AppendField(nil, PermissionFields, value)
	}
	for name, test := range map[string]struct {
		block []byte
		want  uint8
	}{
		"empty":              {nil, 0},
		"older field":        {older, 4},
		"newer field first":  {AppendField(newer, Ended, ""), 9},
		"nested older field": {nested(older), 4},
		"nested newer field": {nested(older, newer), 9},
	} {
		if got := BlockLevel(test.block); got != test.want {
			t.Errorf("%s: BlockLevel = %d, want %d", name, got, test.want)
		}
	}
}

func FuzzBlock(f *testing.F) {
	valid, fields := AppendField(AppendField(nil, PermissionFields, "abc"), GrantUntil, "\x02"), 0
	err := ReadFields(valid, func(_ Field, v *Reader) bool {
		fields++
		v.Rest()
		return true
	})
	if err != nil || fields != 2 {
		f.Fatalf("reading the valid seed gave %d fields, error %v, want 2 and no error", fields, err)
	}
	f.Add(valid)
	f.Fuzz(func(t *testing.T, block []byte) {
		last := Field(0)
		_ = ReadFields(block, func(f Field, v *Reader) bool {
			if f <= last || v.Len() > len(block) {
				t.Errorf("ReadFields returned field number %d with %d bytes, want a field number above %d and at most %d bytes",
					f, v.Len(), last, len(block))
			}
			last = f
			v.Rest()
			return true
		})
	})
}

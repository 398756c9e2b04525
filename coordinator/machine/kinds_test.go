package machine

import (
	"reflect"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/record"
)

// renumberedOp is a command with fixed and numbered fields under any kind.
type renumberedOp struct {
	Release
	number byte
}

func (o *renumberedOp) kind() byte { return o.number }

func TestNewCommandKindsDecodeOnlyAtUnreleasedFeatureLevel(t *testing.T) {
	newRenumbered := func(kind byte) Op { return &renumberedOp{number: kind} }
	for kind := int(kindReleaseHandle) + 1; kind <= 255; kind++ {
		op := &renumberedOp{Release{Session: 1, Sequence: 2, Name: "a", Token: 3, Ended: true}, byte(kind)}
		want := Command{Origin: 4, Request: 5, AuthRevision: 6, Op: op}
		encoded := want.Append(nil)[4:]
		got, err := decodeCommand(record.NewReader(encoded), newRenumbered, openLevel)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("kind %d was decoded as %+v, error %v, want %+v and no error", kind, got, err, want)
		}
		// A closed level rejects the command, and can still respond to its sender.
		got, err = decodeCommand(record.NewReader(encoded), newRenumbered, closedLevel)
		if err == nil || !strings.Contains(err.Error(), "is not known") {
			t.Fatalf("decoding command kind %d at feature level %d returned the error %v, want one with \"is not known\"",
				kind, closedLevel, err)
		}
		if got.Origin != 4 || got.Request != 5 {
			t.Fatalf("the rejected command of kind %d has origin %d and request %d, want 4 and 5", kind, got.Origin, got.Request)
		}
	}
}

func TestDecodeRejectsNonCanonicalEncodingOfCommandKind(t *testing.T) {
	if _, err := Decode([]byte{kindHash, 1, 1}); err != nil {
		t.Fatal(err)
	}
	_, err := Decode([]byte{kindEscape, 1, 1, kindHash})
	if err == nil || !strings.Contains(err.Error(), "follows an escape") {
		t.Errorf("Decode of a one-byte kind after an escape byte returned the error %v, want one with \"follows an escape\"", err)
	}
}

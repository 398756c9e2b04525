//go:build released

package witness

import (
	"fmt"
	"io"
	"reflect"
)

// genericMachine describes the state machine of any release.
type genericMachine[Output any, Snap Snapshot, Store genericStore] interface {
	Begin()
	Apply(index, term uint64, data []byte) error
	Commit() Output
	Store() Store
	Snapshot() Snap
	Restore(r io.Reader, index, term uint64) error
}

type genericStore interface {
	Bytes() int64
	Hash() [32]byte
}

type adapter[Output any, Snap Snapshot, Store genericStore] struct {
	genericMachine[Output, Snap, Store]
}

func newAdapter[Output any, Snap Snapshot, Store genericStore](p genericMachine[Output, Snap, Store]) releasedState {
	return adapter[Output, Snap, Store]{p}
}

func (a adapter[Output, Snap, Store]) commitOutput() any      { return a.Commit() }
func (a adapter[Output, Snap, Store]) stateBytes() int64      { return a.Store().Bytes() }
func (a adapter[Output, Snap, Store]) stateHash() [32]byte    { return a.Store().Hash() }
func (a adapter[Output, Snap, Store]) openSnapshot() Snapshot { return a.Snapshot() }

func (a adapter[Output, Snap, Store]) close() {
	if c, ok := a.genericMachine.(interface{ Close() }); ok { // The first release keeps files open.
		c.Close()
	}
}

// convertFields returns a value of a release's type, with the fields of the current value. It panics if the current value lacks a
// field, because the release would otherwise run with another limit.
func convertFields[Old any](current any) (old Old) {
	copyFields(reflect.ValueOf(&old).Elem(), reflect.ValueOf(current))
	return old
}

func copyFields(to, from reflect.Value) {
	for i := range to.NumField() {
		field := to.Type().Field(i)
		f := currentField(from, field.Name)
		switch {
		case field.Type.Kind() == reflect.Func:
		case !f.IsValid():
			panic(fmt.Sprintf("%v has no field %s: add its current name to renamedFields", from.Type(), field.Name))
		case f.Kind() == reflect.Struct:
			copyFields(to.Field(i), f)
		default:
			to.Field(i).Set(f)
		}
	}
}

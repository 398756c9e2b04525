package witness

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// recordedDir has the recordings, each in a file such as levels2-5.gob.gz. A recording never changes.
const recordedDir = "../../../coordinator/machine/testdata/recorded"

// recording has random logs, with the results that the released state machines computed for them. Package gob stores the field names
// of this type and of its parts, so those fields must not be renamed.
type recording struct {
	Releases []string    // the commits whose state machines took part
	Output   outputField // the fields of machine.Output that the checksums cover
	Logs     []recordedLog
}

type recordedLog struct {
	Seed    uint64
	Limits  logLimits
	Entries []recordedEntry
}

// logLimits has the limits that differ between logs. All other limits have their defaults.
type logLimits struct {
	Sessions, Claims, ClaimsOfSession, Waiters, Tenures, Audit int
	KeepRevisions, KeepMillis, QuotaBytes                      int
}

func (l logLimits) machineLimits() machine.Limits {
	return machine.Limits{
		Sessions: l.Sessions, Claims: l.Claims, ClaimsOfSession: l.ClaimsOfSession, Waiters: l.Waiters, Tenures: l.Tenures, Audit: l.Audit,
		Store: store.Options{KeepRevisions: uint64(l.KeepRevisions), KeepMillis: int64(l.KeepMillis), QuotaBytes: int64(l.QuotaBytes)},
	}
}

// recordedEntry is a log entry with its result. The checksums are short, because random bytes cannot be compressed.
type recordedEntry struct {
	Backup  []byte // a snapshot that replaces the state before the entry, or nil
	Data    []byte
	Stops   bool // The entry has an unknown field, so the state machine stops.
	Reloads bool // The state machine is restored from its own snapshot after the entry.

	OutputSum  uint16
	StateSum   uint16 // also covers the first states of new cells, and the snapshot if Reloads is set
	StateBytes int64
}

// termOf returns the Raft term of the entry with the given position in a log.
func termOf(position int) uint64 { return uint64(1 + position/50) }

// outputField names a field of the output, and the fields of the struct that the field holds. A checksum covers only the fields that
// existed at the time of the recording, so later versions may add fields.
type outputField struct {
	Name   string
	Fields []outputField
}

// outputSum returns the checksum of an output. When it first meets a struct, it adds the struct's fields to f.
func (f *outputField) outputSum(out hashedOutput) uint16 {
	b := f.appendValue(nil, reflect.ValueOf(out.Output))
	for _, h := range out.Hashes {
		b = append(b, h.State[:]...)
	}
	return shortSum(b)
}

// appendValue appends an encoding of v that depends neither on the names of types nor on the sizes of integers.
func (f *outputField) appendValue(b []byte, v reflect.Value) []byte {
	switch kind := v.Kind(); {
	case v.CanInt():
		return binary.AppendUvarint(b, uint64(v.Int()))
	case v.CanUint():
		return binary.AppendUvarint(b, v.Uint())
	case kind == reflect.String:
		return append(binary.AppendUvarint(b, uint64(v.Len())), v.String()...)
	case isBytes(v):
		return append(binary.AppendUvarint(b, uint64(v.Len())), v.Bytes()...)
	case (kind == reflect.Bool || kind == reflect.Pointer) && v.IsZero():
		return append(b, 0)
	case kind == reflect.Bool:
		return append(b, 1)
	case kind == reflect.Pointer:
		return f.appendValue(append(b, 1), v.Elem())
	case kind == reflect.Slice || kind == reflect.Array:
		b = binary.AppendUvarint(b, uint64(v.Len()))
		for i := range v.Len() {
			b = f.appendValue(b, v.Index(i))
		}
		return b
	case kind == reflect.Struct:
		return f.appendStruct(b, v)
	}
	panic(fmt.Sprintf("the field %s is a %v, which has no checksum", f.Name, v.Kind()))
}

func (f *outputField) appendStruct(b []byte, v reflect.Value) []byte {
	if f.Fields == nil {
		for field := range v.Type().Fields() {
			if field.IsExported() {
				f.Fields = append(f.Fields, outputField{Name: field.Name})
			}
		}
	}
	for i := range f.Fields {
		value := currentField(v, f.Fields[i].Name)
		if !value.IsValid() {
			panic(fmt.Sprintf("%v has no field %s: add its current name to renamedFields", v.Type(), f.Fields[i].Name))
		}
		b = f.Fields[i].appendValue(b, value)
	}
	return b
}

// stateSum returns the checksum of the state after an entry. before is the cell directory before the entry. snapshot may be nil.
func stateSum(m *machine.Machine, limits machine.Limits, before *machine.Directory, snapshot []byte) uint16 {
	hash := m.Store().Hash()
	b := append(hash[:], snapshot...)
	for _, row := range m.Directory().Cells {
		if before.Find(row.Number) == nil {
			first, _ := firstStateHash(limits, row) // The hash is zero after an error.
			b = append(b, first[:]...)
		}
	}
	return shortSum(b)
}

// firstStateHash returns the hash of the state with which a new cell begins.
func firstStateHash(limits machine.Limits, row *machine.CellRow) ([sha256.Size]byte, error) {
	first, err := machine.InitialState(limits, row)
	if err != nil {
		return [sha256.Size]byte{}, err
	}
	defer first.Close()
	return first.Store().Hash(), nil
}

func shortSum(b []byte) uint16 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint16(sum[:])
}

// encode returns the content of the recording's file.
func (r *recording) encode(t *testing.T) []byte {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err == nil {
		err = errors.Join(gob.NewEncoder(w).Encode(r), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func readRecording(t *testing.T, path string) *recording {
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r := &recording{}
	unpacked, err := gzip.NewReader(bytes.NewReader(content))
	if err == nil {
		err = gob.NewDecoder(unpacked).Decode(r)
	}
	if err != nil {
		t.Fatalf("reading %s failed: %v", path, err)
	}
	return r
}

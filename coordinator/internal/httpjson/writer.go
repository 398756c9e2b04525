// Package httpjson encodes protocol messages as JSON for HTTP responses, and lets JSON requests carry text in bytes fields.
package httpjson

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// JSON is a format for writing messages as compact JSON on one line, which package protojson can read. Large messages are
// written in chunks, so encoding needs little memory.
type JSON struct {
	// Name returns the JSON name of a field.
	Name func(protoreflect.FieldDescriptor) string
	// Text writes bytes fields as text. A value that is not text is written as base64, and its field name gets the suffix
	// Base64.
	Text bool
}

var (
	// Plain is the standard JSON mapping of protocol buffers.
	Plain = JSON{Name: protoreflect.FieldDescriptor.JSONName}
	// WithText is Plain, with text instead of base64 in bytes fields.
	WithText = JSON{Name: protoreflect.FieldDescriptor.JSONName, Text: true}
)

// chunkSize is the size in bytes at which buffered output is written.
const chunkSize = 64 << 10

// encoderSlots limits how many large responses are encoded at once, so that a CPU stays free for the event loop.
var encoderSlots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// Encoding waits for an encoder slot and runs f, which encodes part of a large response.
func Encoding(f func() error) error {
	encoderSlots <- struct{}{}
	defer func() { <-encoderSlots }()
	return f()
}

// Respond writes m as the body of an HTTP response.
func (j JSON) Respond(w http.ResponseWriter, m proto.Message) {
	w.Header().Set("Content-Type", "application/json")
	err := j.Write(w, m)
	if err == nil {
		_, err = io.WriteString(w, "\n")
	}
	if err != nil {
		panic(http.ErrAbortHandler) // the client is gone, or must see that the response is incomplete
	}
}

// Write writes m to w as JSON.
func (j JSON) Write(w io.Writer, m proto.Message) error {
	if proto.Size(m) > chunkSize/8 { // escaping can make text six times as large
		return j.InParts(w, func(out *JSONWriter) error {
			out.writeMessage(m.ProtoReflect())
			return nil
		})
	}
	out := &JSONWriter{format: j, out: w}
	out.writeMessage(m.ProtoReflect())
	return out.flush()
}

// JSONWriter writes a large response in chunks.
type JSONWriter struct {
	format JSON
	out    io.Writer
	buf    []byte
	err    error
}

// InParts waits for an encoder slot, and lets f write a response to w in chunks.
func (j JSON) InParts(w io.Writer, f func(out *JSONWriter) error) error {
	out := &JSONWriter{format: j, out: w}
	return Encoding(func() error {
		err := f(out)
		return errors.Join(err, out.flush())
	})
}

// flush writes the remaining buffered output, and returns the first error.
func (w *JSONWriter) flush() error {
	if w.err == nil {
		_, w.err = w.out.Write(w.buf)
	}
	return w.err
}

// Write implements io.Writer. It releases the encoder slot while it writes a chunk, because the client may be slow.
func (w *JSONWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0 && w.err == nil; {
		n := min(len(rest), chunkSize-len(w.buf))
		w.buf, rest = append(w.buf, rest[:n]...), rest[n:]
		if len(w.buf) == chunkSize {
			<-encoderSlots
			_, w.err = w.out.Write(w.buf)
			encoderSlots <- struct{}{}
			w.buf = w.buf[:0]
		}
	}
	return len(b), w.err
}

func (w *JSONWriter) writeRaw(s string) { _, _ = io.WriteString(w, s) } // flush returns the error

func (w *JSONWriter) writeMessage(m protoreflect.Message) {
	fields, before := m.Descriptor().Fields(), "{"
	for i := range fields.Len() {
		f := fields.Get(i)
		if !m.Has(f) || w.err != nil {
			continue
		}
		w.writeRaw(before)
		before = ","
		w.writeField(f, m.Get(f))
	}
	if before == "{" {
		w.writeRaw("{")
	}
	w.writeRaw("}")
}

// writeField writes the name and the value of a populated field.
func (w *JSONWriter) writeField(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	name, encoded := w.format.Name(f), !w.format.Text
	if f.Kind() == protoreflect.BytesKind && w.format.Text && !containsOnlyText(f, v) {
		name, encoded = name+"Base64", true
	}
	w.writeRaw(`"` + name + `":`)
	switch {
	case f.IsMap():
		w.writeMap(f, v.Map())
	case f.IsList():
		w.writeRaw("[")
		for i := range v.List().Len() {
			if i > 0 {
				w.writeRaw(",")
			}
			w.writeValue(f, v.List().Get(i), encoded)
		}
		w.writeRaw("]")
	default:
		w.writeValue(f, v, encoded)
	}
}

// containsOnlyText reports whether all values of a bytes field are valid text.
func containsOnlyText(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
	if !f.IsList() {
		return isTextBytes(v.Bytes())
	}
	for i := range v.List().Len() {
		if !isTextBytes(v.List().Get(i).Bytes()) {
			return false
		}
	}
	return true
}

// isTextBytes reports whether b is valid UTF-8 without the replacement character.
func isTextBytes(b []byte) bool { return utf8.Valid(b) && !bytes.ContainsRune(b, utf8.RuneError) }

// writeMap writes a map field sorted by key. All maps in the protocol have string keys.
func (w *JSONWriter) writeMap(f protoreflect.FieldDescriptor, entries protoreflect.Map) {
	var keys []string
	entries.Range(func(k protoreflect.MapKey, _ protoreflect.Value) bool {
		keys = append(keys, k.String())
		return true
	})
	slices.Sort(keys)
	w.writeRaw("{")
	for i, k := range keys {
		if i > 0 {
			w.writeRaw(",")
		}
		w.writeString([]byte(k))
		w.writeRaw(":")
		w.writeValue(f.MapValue(), entries.Get(protoreflect.ValueOfString(k).MapKey()), true)
	}
	w.writeRaw("}")
}

// writeValue writes a single value. If encoded is true, bytes are written as base64.
func (w *JSONWriter) writeValue(f protoreflect.FieldDescriptor, v protoreflect.Value, encoded bool) {
	switch f.Kind() {
	case protoreflect.MessageKind:
		w.writeMessage(v.Message())
	case protoreflect.BytesKind:
		if !encoded {
			w.writeString(v.Bytes())
			return
		}
		w.writeRaw(`"`)
		enc := base64.NewEncoder(base64.StdEncoding, w)
		_, _ = enc.Write(v.Bytes())
		_ = enc.Close()
		w.writeRaw(`"`)
	case protoreflect.StringKind:
		w.writeString([]byte(v.String()))
	case protoreflect.BoolKind:
		w.writeRaw(strconv.FormatBool(v.Bool()))
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			w.writeRaw(`"` + string(known.Name()) + `"`)
		} else {
			w.writeRaw(strconv.Itoa(int(v.Enum())))
		}
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Uint32Kind:
		w.writeRaw(fmt.Sprint(v.Interface()))
	case protoreflect.Int64Kind, protoreflect.Uint64Kind:
		w.writeRaw(`"` + fmt.Sprint(v.Interface()) + `"`)
	default:
		w.err = fmt.Errorf("%s: cannot encode fields of kind %v as JSON", f.FullName(), f.Kind())
	}
}

// shortEscapes maps the characters that JSON escapes with a backslash and one character.
var shortEscapes = map[byte]string{'"': `\"`, '\\': `\\`, '\n': `\n`, '\r': `\r`, '\t': `\t`}

// writeString writes s as a JSON string. Invalid UTF-8 becomes the replacement character.
func (w *JSONWriter) writeString(s []byte) {
	w.writeRaw(`"`)
	s = bytes.ToValidUTF8(s, []byte("\uFFFD"))
	from := 0
	for i, c := range s {
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		_, _ = w.Write(s[from:i])
		from = i + 1
		if shortEscapes[c] != "" {
			w.writeRaw(shortEscapes[c])
		} else {
			w.writeRaw(fmt.Sprintf(`\u%04x`, c))
		}
	}
	_, _ = w.Write(s[from:])
	w.writeRaw(`"`)
}

// List writes the messages of a list, separated by commas. Unless first is true, it starts with a comma.
func (w *JSONWriter) List(list protoreflect.List, first bool) {
	for i := range list.Len() {
		if !first || i > 0 {
			w.writeRaw(",")
		}
		w.writeMessage(list.Get(i).Message())
	}
}

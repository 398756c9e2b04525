package httpjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// TextToBase64 converts a JSON request whose bytes fields contain text to the standard JSON of the message. Fields whose names
// end with Base64 are already encoded.
func TextToBase64(request []byte, of proto.Message) ([]byte, error) {
	return rewriteBytes(request, of, func(name string, encoded bool, values []string) (string, error) {
		for i, v := range values {
			switch {
			case encoded:
			case !isText(v):
				return "", fmt.Errorf("%s is not valid UTF-8: send it base64-encoded as %sBase64", name, name)
			default:
				values[i] = base64.StdEncoding.EncodeToString([]byte(v))
			}
		}
		return name, nil
	})
}

// isText reports whether s is valid UTF-8 without the replacement character, which the JSON decoder substitutes for invalid
// input.
func isText(s string) bool { return utf8.ValidString(s) && !strings.ContainsRune(s, utf8.RuneError) }

// bytesRewriter copies the JSON of a message and rewrites its bytes fields. It streams, so it needs no more memory than the JSON
// text.
type bytesRewriter struct {
	in  *json.Decoder
	out bytes.Buffer
	// rewriteField changes the values of a bytes field in place, and returns the field's new name. encoded is true if the name
	// had the suffix Base64.
	rewriteField func(name string, encoded bool, values []string) (string, error)
}

func rewriteBytes(message []byte, of proto.Message, field func(string, bool, []string) (string, error)) ([]byte, error) {
	w := &bytesRewriter{in: json.NewDecoder(bytes.NewReader(message)), rewriteField: field}
	w.in.UseNumber()
	if err := w.copyValue(of.ProtoReflect().Descriptor()); err != nil {
		return nil, err
	}
	if _, err := w.in.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the message")
	}
	return w.out.Bytes(), nil
}

// copyValue copies one JSON value. of is the value's message type, or nil if the value cannot contain bytes fields.
func (w *bytesRewriter) copyValue(of protoreflect.MessageDescriptor) error {
	token, err := w.in.Token()
	if err != nil {
		return err
	}
	open, nested := token.(json.Delim)
	if !nested {
		return w.writeScalar(token)
	}
	w.out.WriteString(open.String())
	for first := true; w.in.More(); first = false {
		if !first {
			w.out.WriteByte(',')
		}
		if open == '{' {
			err = w.copyMember(of)
		} else {
			err = w.copyValue(of)
		}
		if err != nil {
			return err
		}
	}
	end, err := w.in.Token()
	if err == nil {
		w.out.WriteString(end.(json.Delim).String())
	}
	return err
}

// copyMember copies one name and value of a JSON object.
func (w *bytesRewriter) copyMember(of protoreflect.MessageDescriptor) error {
	token, err := w.in.Token()
	if err != nil {
		return err
	}
	name := token.(string)
	field, encoded := findField(of, name)
	if field == nil || field.Kind() != protoreflect.BytesKind {
		if err := w.writeScalar(name); err != nil {
			return err
		}
		w.out.WriteByte(':')
		if field == nil || field.IsMap() {
			return w.copyValue(nil)
		}
		return w.copyValue(field.Message())
	}
	return w.copyBytesField(field, encoded)
}

// copyBytesField rewrites a bytes field whose name has been read.
func (w *bytesRewriter) copyBytesField(field protoreflect.FieldDescriptor, encoded bool) error {
	var value json.RawMessage
	if err := w.in.Decode(&value); err != nil {
		return err
	}
	name, values := field.JSONName(), make([]string, 1)
	into := any(&values[0])
	if field.IsList() {
		into = &values
	}
	var changed any = value
	if json.Unmarshal(value, into) == nil { // otherwise protojson rejects the message later
		var err error
		name, err = w.rewriteField(name, encoded, values)
		if err != nil {
			return err
		}
		changed = into
	}
	if err := w.writeScalar(name); err != nil {
		return err
	}
	w.out.WriteByte(':')
	return w.writeScalar(changed)
}

// writeScalar appends the JSON of a value that contains no message.
func (w *bytesRewriter) writeScalar(value any) error {
	enc := json.NewEncoder(&w.out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(value); err != nil {
		return err
	}
	w.out.Truncate(w.out.Len() - 1) // remove the encoder's newline
	return nil
}

// findField finds a field by its JSON name or its proto name. The name of a bytes field may have the suffix Base64, which sets
// encoded.
func findField(of protoreflect.MessageDescriptor, name string) (field protoreflect.FieldDescriptor, encoded bool) {
	if of == nil {
		return nil, false
	}
	if field := fieldByName(of, name); field != nil {
		return field, false
	}
	for _, suffix := range []string{"Base64", "_base64"} {
		if plain, ok := strings.CutSuffix(name, suffix); ok {
			if field := fieldByName(of, plain); field != nil && field.Kind() == protoreflect.BytesKind {
				return field, true
			}
		}
	}
	return nil, false
}

// fieldByName finds a field by its JSON name or its proto name.
func fieldByName(of protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if field := of.Fields().ByJSONName(name); field != nil {
		return field
	}
	return of.Fields().ByTextName(name)
}

package jobrecord

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"reflect"
	"strings"
)

// This file preserves the fields that a later version has added to a record. Each stored object keeps its unknown fields for as long as
// the object itself is kept: a new attempt or a new note starts without any.

// unknownFields is a JSON object with the fields that a type does not declare, or is empty. It is a string, so that the public types
// stay comparable.
type unknownFields string

// decodeStored decodes a record with its unknown fields. Most records have none, and take a single pass.
func decodeStored(value []byte) (r storedRecord, err error) {
	strict := json.NewDecoder(bytes.NewReader(value))
	strict.DisallowUnknownFields()
	if strict.Decode(&r) == nil {
		if _, err := strict.Token(); err == io.EOF {
			return r, nil
		}
	}
	r = storedRecord{}
	if err := json.Unmarshal(value, &r); err != nil {
		return r, err
	}
	if escapedSize(value) <= MaxBytes { // otherwise the fields could not be written back
		r.findUnknownFields(value)
	}
	return r, nil
}

// escapedSize returns the size of JSON text after the encoder has escaped the characters that are special in HTML.
func escapedSize(value []byte) int {
	size := len(value)
	for _, special := range []byte("<>&") {
		size += bytes.Count(value, []byte{special}) * (len(`\u003c`) - 1)
	}
	return size
}

// findUnknownFields sets the unknown fields of all objects in a record that was decoded from value.
func (r *storedRecord) findUnknownFields(value []byte) {
	var raw struct {
		Runs                                   []json.RawMessage
		Declared, Skipped, Rejected, Withdrawn json.RawMessage
	}
	_ = json.Unmarshal(value, &raw) // value has been decoded into stricter types
	r.unknown, r.hasUnknown = unknownFieldsOf[storedRecord](value), true
	for i := range min(len(r.Runs), len(raw.Runs)) {
		r.Runs[i].findUnknownFields(raw.Runs[i])
	}
	if r.Declared != nil {
		r.Declared.unknown = unknownFieldsOf[declaration](raw.Declared)
	}
	if r.Skipped != nil {
		r.Skipped.unknown = unknownFieldsOf[skip](raw.Skipped)
	}
	if r.Rejected != nil {
		r.Rejected.unknown = unknownFieldsOf[rejection](raw.Rejected)
	}
	if r.Withdrawn != nil {
		r.Withdrawn.unknown = unknownFieldsOf[withdrawal](raw.Withdrawn)
	}
}

func (s *storedRun) findUnknownFields(value []byte) {
	var raw struct {
		Replaced, First json.RawMessage
		Earlier         []json.RawMessage
	}
	_ = json.Unmarshal(value, &raw) // value has been decoded into stricter types
	s.unknown = unknownFieldsOf[storedRun](value)
	for i := range min(len(s.Earlier), len(raw.Earlier)) {
		s.Earlier[i].unknown = unknownFieldsOf[storedRun](raw.Earlier[i])
	}
	if s.Replaced != nil {
		s.Replaced.unknown = unknownFieldsOf[Failure](raw.Replaced)
	}
	if s.First != nil {
		s.First.unknown = unknownFieldsOf[Failure](raw.First)
	}
}

// unknownFieldsOf returns the fields of a JSON object that T does not declare. Like the decoder, it ignores the case of names.
func unknownFieldsOf[T any](object []byte) unknownFields {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(object, &fields) // null has no fields
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if known, _, _ := strings.Cut(field.Tag.Get("json"), ","); known != "" {
			maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool { return strings.EqualFold(name, known) })
		}
	}
	if len(fields) == 0 {
		return ""
	}
	text, _ := json.Marshal(fields) // the values are valid JSON
	return unknownFields(bytes.ToValidUTF8(text, []byte("\uFFFD")))
}

// marshalWith encodes a struct that has at least one field in JSON, followed by the unknown fields. It leaves the escaping of HTML to
// json.Marshal, so that each level of nesting does not copy the longer text.
func marshalWith(known any, unknown unknownFields) ([]byte, error) {
	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(known)
	object := bytes.TrimSpace(buf.Bytes())
	if err != nil || unknown == "" {
		return object, err
	}
	object[len(object)-1] = ','
	return append(object, unknown[1:]...), nil
}

// MarshalJSON includes the unknown fields.
func (r *storedRecord) MarshalJSON() ([]byte, error) {
	type known storedRecord
	return marshalWith((*known)(r), r.unknown)
}

// storedFailure is the JSON form of a Failure within a record.
type storedFailure Failure

// MarshalJSON includes the unknown fields.
func (f *storedFailure) MarshalJSON() ([]byte, error) { return marshalWith((*Failure)(f), f.unknown) }

// MarshalJSON includes the unknown fields.
func (s *storedRun) MarshalJSON() ([]byte, error) {
	type known storedRun
	return marshalWith((*known)(s), s.unknown)
}

// MarshalJSON includes the unknown fields.
func (d *declaration) MarshalJSON() ([]byte, error) {
	type known declaration
	return marshalWith((*known)(d), d.unknown)
}

// MarshalJSON includes the unknown fields.
func (k *skip) MarshalJSON() ([]byte, error) {
	type known skip
	return marshalWith((*known)(k), k.unknown)
}

// MarshalJSON includes the unknown fields.
func (r *rejection) MarshalJSON() ([]byte, error) {
	type known rejection
	return marshalWith((*known)(r), r.unknown)
}

// MarshalJSON includes the unknown fields.
func (w *withdrawal) MarshalJSON() ([]byte, error) {
	type known withdrawal
	return marshalWith((*known)(w), w.unknown)
}

// encode returns the JSON form of a record within the limits of Parse. Unknown fields must never keep a run from being recorded, so they
// give way: first those of the earlier runs, and then all. lastRun is the index of the latest run.
func (r *storedRecord) encode(lastRun int) ([]byte, error) {
	value, err := r.marshalWithinLimits()
	if err == nil || !r.hasUnknown {
		return value, err
	}
	dropUnknownFieldsOfRuns(r.Runs[:max(0, lastRun)])
	if value, err := r.marshalWithinLimits(); err == nil {
		return value, nil
	}
	dropUnknownFieldsOfRuns(r.Runs)
	r.unknown = ""
	r.Declared = changedCopy(r.Declared, func(d *declaration) { d.unknown = "" })
	r.Skipped = changedCopy(r.Skipped, func(k *skip) { k.unknown = "" })
	r.Rejected = changedCopy(r.Rejected, func(r *rejection) { r.unknown = "" })
	r.Withdrawn = changedCopy(r.Withdrawn, func(w *withdrawal) { w.unknown = "" })
	return r.marshalWithinLimits()
}

func (r *storedRecord) marshalWithinLimits() ([]byte, error) {
	value, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return value, checkLimits(value)
}

func dropUnknownFieldsOfRuns(runs []storedRun) {
	drop := func(f *storedFailure) { f.unknown = "" }
	for i := range runs {
		run := &runs[i]
		run.unknown, run.Replaced, run.First = "", changedCopy(run.Replaced, drop), changedCopy(run.First, drop)
	}
}

// changedCopy returns a changed copy of an object that copies of a Record share, or nil if there is no object.
func changedCopy[T any](shared *T, change func(*T)) *T {
	if shared == nil {
		return nil
	}
	own := *shared
	change(&own)
	return &own
}

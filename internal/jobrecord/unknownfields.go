package jobrecord

import (
	"encoding/json"
	"encoding/json/jsontext"
)

// This file preserves the fields that a later version has added to a record. Each stored object keeps its unknown fields for as long as
// the object itself is kept: a new attempt or a new note starts without any.

// unknownFields is a JSON object with the fields that a type does not declare, or nil. With the tag `json:",embed"`, package json fills
// and writes it. It is a pointer, so that the public types stay comparable, and it is never changed, because copies of a Record share it.
type unknownFields = *jsontext.Value

// storedFailure is the JSON form of a Failure within a record. The JSON of the public type has no unknown fields.
type storedFailure struct {
	Failure
	Unknown unknownFields `json:",embed"`
}

// storeFailure returns the JSON form of a failure, or nil if f is nil.
func storeFailure(f *Failure) *storedFailure {
	if f == nil {
		return nil
	}
	return &storedFailure{Failure: *f, Unknown: f.unknown}
}

// load undoes storeFailure.
func (s *storedFailure) load() *Failure {
	if s == nil {
		return nil
	}
	s.unknown = s.Unknown
	return &s.Failure
}

// encode returns the JSON form of a record within the limits of Parse. Unknown fields must never keep a run from being recorded, so they
// give way: first those of the earlier runs, and then all. lastRun is the index of the latest run.
// Escapes can make the text several megabytes long, so encode tries again only if it has dropped something.
func (r *storedRecord) encode(lastRun int) ([]byte, error) {
	value, err := r.marshalWithinLimits()
	if err != nil && dropUnknownFieldsOfRuns(r.Runs[:max(0, lastRun)]) > 0 {
		value, err = r.marshalWithinLimits()
	}
	if err != nil && r.dropUnknownFields() > 0 {
		value, err = r.marshalWithinLimits()
	}
	return value, err
}

func (r *storedRecord) marshalWithinLimits() ([]byte, error) {
	value, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return value, checkLimits(value)
}

// dropUnknownFields drops all unknown fields, and returns how many objects had some.
func (r *storedRecord) dropUnknownFields() int {
	dropped := dropUnknownFieldsOfRuns(r.Runs) + drop(&r.Unknown)
	r.Declared = changedCopy(r.Declared, func(d *declaration) { dropped += drop(&d.Unknown) })
	r.Skipped = changedCopy(r.Skipped, func(k *skip) { dropped += drop(&k.Unknown) })
	r.Rejected = changedCopy(r.Rejected, func(r *rejection) { dropped += drop(&r.Unknown) })
	r.Withdrawn = changedCopy(r.Withdrawn, func(w *withdrawal) { dropped += drop(&w.Unknown) })
	return dropped
}

// dropUnknownFieldsOfRuns returns how many objects had unknown fields.
func dropUnknownFieldsOfRuns(runs []storedRun) (dropped int) {
	dropFromFailure := func(f *storedFailure) { dropped += drop(&f.Unknown) }
	for i := range runs {
		run := &runs[i]
		run.Replaced, run.First = changedCopy(run.Replaced, dropFromFailure), changedCopy(run.First, dropFromFailure)
		dropped += drop(&run.Unknown) + dropUnknownFieldsOfRuns(run.Earlier)
	}
	return dropped
}

// drop clears the unknown fields of one object. It returns 1 if the object had some, and 0 otherwise.
func drop(fields *unknownFields) int {
	if *fields == nil {
		return 0
	}
	*fields = nil
	return 1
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

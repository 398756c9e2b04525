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
func (r *storedRecord) encode(lastRun int) ([]byte, error) {
	if value, err := r.marshalWithinLimits(); err == nil {
		return value, nil
	}
	dropUnknownFieldsOfRuns(r.Runs[:max(0, lastRun)])
	if value, err := r.marshalWithinLimits(); err == nil {
		return value, nil
	}
	dropUnknownFieldsOfRuns(r.Runs)
	r.Unknown = nil
	r.Declared = changedCopy(r.Declared, func(d *declaration) { d.Unknown = nil })
	r.Skipped = changedCopy(r.Skipped, func(k *skip) { k.Unknown = nil })
	r.Rejected = changedCopy(r.Rejected, func(r *rejection) { r.Unknown = nil })
	r.Withdrawn = changedCopy(r.Withdrawn, func(w *withdrawal) { w.Unknown = nil })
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
	drop := func(f *storedFailure) { f.Unknown = nil }
	for i := range runs {
		run := &runs[i]
		run.Unknown, run.Replaced, run.First = nil, changedCopy(run.Replaced, drop), changedCopy(run.First, drop)
		dropUnknownFieldsOfRuns(run.Earlier)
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

package jobrecord

import (
	"bytes"
	"encoding/json"
	"time"
)

// This file decodes the runs of a record without reflection, because a listing decodes up to 50 runs for each of thousands of jobs.
// It is only a shortcut: package json decodes every part that is not in the plain form that Encode writes, and reports all errors.

// decodeRecord returns what json.Unmarshal returns for a storedRecord.
func decodeRecord(value []byte) (storedRecord, error) {
	if r, ok := decodeCompactRecord(value); ok {
		return r, nil
	}
	var r storedRecord
	err := json.Unmarshal(value, &r)
	return r, err
}

// decodeCompactRecord decodes a valid record whose runs follow only numbers, and have no spaces between them.
func decodeCompactRecord(value []byte) (_ storedRecord, ok bool) {
	head, list, _ := bytes.Cut(value, []byte(`,"runs":[`))
	if len(list) == 0 || bytes.LastIndexAny(head, "{[") != 0 {
		return storedRecord{}, false
	}
	runs := make([]storedRun, 0, min(maxEntries, bytes.Count(list, []byte(`{"begin":`))))
	s := scanner{rest: list}
	for hasMore := true; hasMore; hasMore = s.skip(',') {
		runs = append(runs, storedRun{})
		if !s.readRun(&runs[len(runs)-1], &runs[max(0, len(runs)-2)].Run) {
			return storedRecord{}, false
		}
	}
	// The empty list keeps the rest of the record as valid or invalid as it was. A second list would replace the runs.
	var others struct {
		storedRecord
		Runs fieldCount `json:"runs"`
	}
	if !s.skip(']') || json.Unmarshal(bytes.Join([][]byte{head, s.rest}, []byte(`,"runs":[]`)), &others) != nil || others.Runs != 1 {
		return storedRecord{}, false
	}
	others.storedRecord.Runs = runs
	return others.storedRecord, true
}

// fieldCount counts how often a JSON object has a field.
type fieldCount int

// UnmarshalJSON ignores the field's value.
func (c *fieldCount) UnmarshalJSON([]byte) error {
	*c++
	return nil
}

// scanner reads JSON that has no spaces, no escapes and only ASCII. After a read has failed, its position and its results are undefined.
type scanner struct {
	rest      []byte
	hasFailed bool
}

// readRun reads a run in any form. The run shares equal texts with previous.
func (s *scanner) readRun(run *storedRun, previous *Run) (ok bool) {
	start := s.rest
	if s.readPlainRun(&run.Run, previous) {
		return true
	}
	*run = storedRun{}
	decoder := json.NewDecoder(bytes.NewReader(start))
	if decoder.Decode(run) != nil {
		return false
	}
	*s = scanner{rest: start[decoder.InputOffset():]}
	return true
}

// readPlainRun reads a run that has only the usual fields.
func (s *scanner) readPlainRun(run, previous *Run) (ok bool) {
	s.require(s.skip('{'))
	for hasMore := true; hasMore && !s.hasFailed; hasMore = s.skip(',') {
		name := s.readQuoted()
		s.require(s.skip(':'))
		s.readField(name, run, previous)
	}
	return !s.hasFailed && s.skip('}')
}

func (s *scanner) readField(name []byte, run, previous *Run) {
	switch string(name) {
	case "begin":
		run.Begin = s.readTime()
	case "end":
		run.End = s.readTime()
	case "started":
		run.Started = s.readTime()
	case "called":
		run.Called = s.readTime()
	case "ended":
		run.Ended = new(s.readTime())
	case "exit":
		run.Exit = new(readInteger[int](s))
	case "missed":
		run.Missed = readInteger[int](s)
	case "attempt":
		run.Attempt = readInteger[int](s)
	case "max_attempts":
		run.MaxAttempts = readInteger[int](s)
	case "token":
		run.Token = readInteger[uint64](s)
	case "moved_ms":
		run.MovedMillis = readInteger[int64](s)
	case "grace_ms":
		run.GraceMillis = readInteger[int64](s)
	case "retry_delay_ms":
		run.RetryDelayMillis = readInteger[int64](s)
	case "under":
		run.Under = s.readText(previous.Under)
	case "host":
		run.Host = s.readText(previous.Host)
	case "user":
		run.User = s.readText(previous.User)
	case "cron":
		run.Cron = s.readText(previous.Cron)
	case "tz":
		run.Zone = s.readText(previous.Zone)
	case "keeps":
		run.Keeps = s.readText(previous.Keeps)
	default:
		s.hasFailed = true
	}
}

func (s *scanner) require(condition bool) { s.hasFailed = s.hasFailed || !condition }

// skip reads one character if it is next.
func (s *scanner) skip(character byte) (found bool) {
	found = len(s.rest) > 0 && s.rest[0] == character
	if found {
		s.rest = s.rest[1:]
	}
	return found
}

// readQuoted returns the bytes between the next two quotes. The caller must reject escapes and control characters.
func (s *scanner) readQuoted() []byte {
	s.require(s.skip('"'))
	end := bytes.IndexByte(s.rest, '"')
	s.require(end >= 0)
	text := s.rest[:max(0, end)]
	s.rest = s.rest[end+1:]
	return text
}

// readText returns known instead of a copy if the next string is equal to it.
func (s *scanner) readText(known string) string {
	text := s.readQuoted()
	for _, c := range text {
		s.require(c >= ' ' && c <= '~' && c != '\\')
	}
	if string(text) == known {
		return known
	}
	return string(text)
}

func (s *scanner) readTime() (t time.Time) {
	s.require(t.UnmarshalText(s.readQuoted()) == nil)
	return t
}

// maxIntegerDigits keeps a number within an int64.
const maxIntegerDigits = 18

func readInteger[T int | int64 | uint64](s *scanner) T {
	isNegative := s.skip('-')
	n, digits := int64(0), 0
	for ; digits < min(len(s.rest), maxIntegerDigits) && s.rest[digits] >= '0' && s.rest[digits] <= '9'; digits++ {
		n = 10*n + int64(s.rest[digits]-'0')
	}
	s.require(digits == 1 || (digits > 1 && s.rest[0] != '0'))
	s.rest = s.rest[digits:]
	if isNegative {
		n = -n
	}
	s.require(int64(T(n)) == n && (T(n) < 0) == isNegative)
	return T(n)
}

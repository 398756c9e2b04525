package jobrecord

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// recordOfLaterVersion has an unknown field in every kind of object.
const recordOfLaterVersion = `{"version":2,"every_ms":3600000,"at_ms":0,"x_record":{"id":18446744073709551615},
"runs":[
	{"begin":"2026-01-01T00:00:00Z","end":"2026-01-01T01:00:00Z","attempt":3,"token":7,"HOST":"a","started":"2026-01-01T00:00:01Z",
		"x_run":[1],"replaced":{"host":"b","x_replaced":2},"first":{"host":"c","x_first":3},"earlier":[{"host":"d","x_earlier":9}]},
	{"begin":"2026-01-02T00:00:00Z","end":"2026-01-02T00:00:00Z","started":"2026-01-01T00:00:02Z","x_pause":4}],
"declared":{"cron":"0 0 * * *","tz":"UTC","since":"2026-01-01T00:10:00Z","x_declared":5},
"skipped":{"cron":"1 0 * * *","tz":"UTC","due":"2026-01-01T00:01:00Z","until":"2026-01-03T00:00:00Z","x_skipped":6},
"rejected":{"host":"a","until":"2026-01-01T00:20:00Z","x_rejected":7},
"withdrawn":{"cron":"0 0 * * *","tz":"UTC","at":"2026-01-01T00:11:00Z","x_withdrawn":8}}`

func TestChangedRecordKeepsUnknownFields(t *testing.T) {
	r, err := Parse([]byte(recordOfLaterVersion))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, time.January, 1, 0, 30, 0, 0, time.UTC)
	daily, err := ParseCron("0 0 * * *", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	r.Correct(time.UTC, Clock{Now: now})
	EndRun(&r, r.Runs[0], time.Minute, new(1))
	StartPause(&r, now, time.Hour, "ann", "")
	Declare(&r, daily, now)
	NoteRejectedCrontab(&r, "a", now)
	value, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"x_record":{"id":18446744073709551615}}`, `"x_run":[1]}`, `"x_replaced":2}`, `"x_first":3}`, `"x_pause":4}`, `"x_declared":5}`,
		`"x_skipped":6}`, `"x_rejected":7}`, `"x_withdrawn":8}`, `"x_earlier":9}`, `"exit":1`, `"host":"a","user"`,
	} {
		if n := strings.Count(string(value), want); n != 1 {
			t.Errorf("the record has %s %d times, want once: %s", want, n, value)
		}
	}
	if strings.Contains(string(value), "HOST") {
		t.Errorf("the record has a known field in two spellings: %s", value)
	}
	if shown, _ := json.Marshal(r); strings.Contains(string(shown), "x_") {
		t.Errorf("the JSON of the public type has unknown fields: %s", shown)
	}
}

func TestUnknownFieldsGiveWayToANewRun(t *testing.T) {
	const format = `{"every_ms":3600000,"at_ms":0,"x_record":"%s",
		"runs":[{"begin":"2026-01-01T00:00:00Z","end":"2026-01-01T01:00:00Z","x_run":"%s"}]}`
	filler := strings.Repeat("f", MaxBytes-len(format))
	for _, x := range []struct {
		name, stored string
		keepsField   bool
	}{
		{"large field of an earlier run", fmt.Sprintf(format, "", filler), true},
		{"large field of the record", fmt.Sprintf(format, filler, ""), false},
	} {
		r, err := Parse([]byte(x.stored))
		if err != nil {
			t.Fatal(err)
		}
		hourly := Schedule{Every: time.Hour, Zone: time.UTC}
		run, _ := r.Next(hourly, r.Last().End, false)
		r.Put(hourly, run)
		value, err := r.Encode()
		if err != nil {
			t.Fatalf("%s: the new run cannot be stored: %v", x.name, err)
		}
		if again, err := Parse(value); err != nil || len(again.Runs) != 2 {
			t.Errorf("%s: the stored record has %d runs and the error %v, want 2 runs", x.name, len(again.Runs), err)
		}
		if got := strings.Contains(string(value), "x_record"); got != x.keepsField {
			t.Errorf("%s: the record's own unknown field is kept: %t, want %t", x.name, got, x.keepsField)
		}
	}
}

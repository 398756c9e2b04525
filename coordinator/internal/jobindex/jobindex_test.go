package jobindex

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestOnlyChangedRecordsAreParsed(t *testing.T) {
	const value = `{"every_ms":1000,"runs":[{"end":"2026-03-14T00:00:00Z"}]}`
	records := []store.Record{
		{Key: "once/a", Value: value, Mod: 1}, {Key: "once/b", Value: value, Mod: 2}, {Key: "once/c", Value: "no record", Mod: 3},
	}
	x := New(Config{})
	before := x.parseChanged(records, jobrecord.Clock{})
	records[1].Mod = 4
	after := x.parseChanged(records, jobrecord.Clock{})
	if len(after) != 2 || after[0].Summary != before[0].Summary || after[1].Summary == before[1].Summary {
		t.Errorf("before a change of b: %+v, and after it: %+v", before, after)
	}
	x.parseChanged(records[:1], jobrecord.Clock{})
	if len(x.parsed) != 1 {
		t.Errorf("the index keeps %d records, want 1", len(x.parsed))
	}
}

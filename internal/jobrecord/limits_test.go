package jobrecord

import (
	"strings"
	"testing"
	"time"
)

// largestRecord returns a record in which every text has its greatest length, and consists of bytes that JSON escapes.
func largestRecord() Record {
	escaped := func(n int) string { return strings.Repeat("<", n) }
	at, exit := time.Date(2026, 3, 14, 1, 0, 0, 123456789, time.FixedZone("", 3600)), -1<<31
	r := Record{EveryMillis: 60_000}
	for range MaxRuns {
		r.Runs = append(r.Runs, Run{
			Period: Period{at, at.Add(time.Minute)}, Missed: 1 << 30, Paused: 1 << 30, Attempt: 1 << 30, Token: 1 << 63,
			Under: escaped(512), Host: escaped(256), User: escaped(256), Started: at, Ended: &at, Exit: &exit, Called: at,
			MovedMillis: 1 << 40, Done: true, Cron: strings.Repeat("1", 512), Zone: strings.Repeat("z", 64), GraceMillis: 1 << 34,
			MaxAttempts: 1 << 30, RetryDelayMillis: 1 << 35, Cause: CauseNotStarted, DurationMillis: 1 << 40, Keeps: KeepsOutput,
			Trigger: TriggerRequest, scheduledEnd: at,
			replaced: &Failure{Host: escaped(256), Started: at, Exit: &exit, Cause: CauseNotStarted, Attempt: 1 << 30},
		})
	}
	r.Last().Stderr, r.Last().first = escaped(MaxOutputBytes/2), r.Last().replaced.withStderr(escaped(MaxOutputBytes/2))
	r.declared = &declaration{
		Cron: r.Last().Cron, Zone: r.Last().Zone, GraceMillis: 1 << 34, Since: at.Add(time.Hour), Overdue: at, Missed: 1 << 30,
	}
	SetUnsupported(&r, escaped(256), escaped(256), at, time.Minute)
	StartPause(&r, at, 0, escaped(256), escaped(256))
	return r
}

func TestLargestRecordStillParsesWithUnknownFieldsAdded(t *testing.T) {
	r := largestRecord()
	value, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	extended := strings.ReplaceAll(string(value), `{"begin"`, `{"later":"`+strings.Repeat("x", 288)+`","begin"`)
	t.Logf("%d bytes, and %d bytes with later fields", len(value), len(extended))
	if parsed, err := Parse([]byte(extended)); err != nil || len(parsed.Runs) != MaxRuns {
		t.Errorf("parsing the extended record gave %d runs and the error %v, want %d runs and no error", len(parsed.Runs), err, MaxRuns)
	}
}

func TestParseEnforcesSizeCountAndDepthLimits(t *testing.T) {
	const start = `{"every_ms":1000,`
	for want, c := range map[string]struct {
		build func(n int) string
		limit int
	}{
		"exceed the limit of 524288": {func(n int) string { return start + strings.Repeat(" ", n-len(start)-6) + `"x":0}` }, MaxBytes},
		"more than 100 runs":         {func(n int) string { return start + `"RUNS":[{}` + strings.Repeat(",{}", n-1) + "]}" }, 100},
		"more than 4096 JSON values": {func(n int) string { return start + `"x":0` + strings.Repeat(`,"x":0`, n-2) + "}" }, 4096},
		"more than 16 levels deep": {
			func(n int) string { return start + `"x":` + strings.Repeat("[", n-1) + strings.Repeat("]", n-1) + "}" }, 16,
		},
	} {
		if _, err := Parse([]byte(c.build(c.limit))); err != nil {
			t.Errorf("Parse of a record exactly at the limit %d returned the error %v, want none", c.limit, err)
		}
		if _, err := Parse([]byte(c.build(c.limit + 1))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parsing a value above the limit returned %v, want an error that contains %q", err, want)
		}
	}
	if _, err := Parse([]byte(start + `"x":"` + strings.Repeat(`\"[{,\\`, 5000) + `"}`)); err != nil {
		t.Errorf("parsing a record with brackets inside a string returned the error %v, want no error", err)
	}
}

func TestEncodeRejectsOversizedRecord(t *testing.T) {
	r := Record{EveryMillis: 1000, Runs: []Run{{Host: strings.Repeat("<", MaxBytes/5)}}}
	if _, err := r.Encode(); err == nil || !strings.Contains(err.Error(), "exceed the limit") {
		t.Errorf("encoding an oversized record returned %v, want an error about the size", err)
	}
}

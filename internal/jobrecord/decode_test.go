package jobrecord

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/jobfuzz"
)

// encodeOldRecord returns the record of a job with MaxRuns successful runs.
func encodeOldRecord(t testing.TB) []byte {
	var r Record
	s := Schedule{Every: time.Hour, Zone: time.UTC}
	for i := range MaxRuns {
		now := time.Date(2026, 3, 14, i, 0, 0, 123456789, time.UTC)
		run, _ := r.Next(s, now, false)
		run.At(now, Clock{Now: now.Truncate(time.Millisecond)})
		run.Token, run.Host, run.User, run.MaxAttempts, run.Keeps = uint64(1000+i), "web-1.example.com", "deploy", 1, "stderr"
		r.Put(s, run)
		EndRun(&r, run, time.Second, new(0))
	}
	value, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func TestUsualRunsAreDecodedWithoutReflection(t *testing.T) {
	value := encodeOldRecord(t)
	if _, ok := decodeCompactRecord(value); !ok {
		t.Error("decodeCompactRecord rejected the result of Encode, want it accepted")
	}
	_, list, _ := strings.Cut(string(value), `"runs":[`)
	if s := (scanner{rest: []byte(list)}); !s.readPlainRun(&Run{}, &Run{}) {
		t.Errorf("readPlainRun stopped before %.40s, want it to read every field of a successful run", s.rest)
	}
}

func FuzzDecodeRecordEqualsPackageJSON(f *testing.F) {
	f.Add(encodeOldRecord(f))
	for _, value := range jobfuzz.Seeds() {
		f.Add([]byte(value))
	}
	for value := range parsed {
		f.Add([]byte(value))
	}
	const plain = `{"begin":"2026-03-14T00:00:00Z","end":"2026-03-14T03:00:00+02:00","started":"2026-03-14T00:00:01.5Z",` +
		`"called":"2026-03-14T00:00:02Z","ended":"2026-03-14T00:00:03Z","exit":-1,"missed":2,"attempt":3,"max_attempts":4,"token":5,` +
		`"moved_ms":-6,"grace_ms":7,"retry_delay_ms":8,"under":"a","host":"b","user":"c","cron":"d","tz":"e","keeps":"f"}`
	for _, run := range []string{
		plain, `{}`, `null`, `1`, ``, ` {}`, `{"exit":1,}`, `{"exit":1,"exit":null}`, `{"exit":01}`, `{"exit":-0}`, `{"exit":1.0}`,
		`{"exit":-}`, `{"token":-0}`, `{"token":-1}`, `{"token":18446744073709551615}`, `{"missed":9223372036854775808}`, `{"HOST":"x"}`,
		`{"host":"a\"b"}`, `{"host":"\u0062"}`, "{\"host\":\"\xff\"}", "{\"host\":\"\n\"}", `{"host":"x`, `{"host":null}`, `{"later":[1]}`,
		`{"end":"2026-03-14T0:00:00,5Z"}`, `{"end":"2026-13-14T00:00:00Z"}`, `{"end":""}`, `{"earlier":[` + plain + `]}`,
	} {
		f.Add(fmt.Appendf(nil, `{"every_ms":1,"runs":[%s,%s,%s]}`, plain, run, plain))
		f.Add(fmt.Appendf(nil, `{"every_ms":1,"runs":[%s]}`, run))
	}
	for _, format := range []string{
		`{"every_ms":1,"runs":[%s],"runs":null}`, `{"every_ms":1,"runs":[%s],"RUNS":[{}]}`, `{"runs":null,"runs":[%s]}`, `{,"runs":[%s]}`,
		`{"later":{"a":1,"runs":[%s]},"runs":null}`, `{"a":"x,"runs":[%s]}`, `{"a":1,"runs":[%s],"b":2,"declared":{"c":3}}`,
		`{"a":1,"runs":[%s]} x`, `{"a":1,"runs":[%s]`, `[1,"runs":[%s]]`, `{"a":1,"runs":[%s],"listed":"2026-03-14T00:00:00Z"}`,
	} {
		f.Add(fmt.Appendf(nil, format, plain))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		if checkLimits(value) != nil {
			return
		}
		var want storedRecord
		wantErr := json.Unmarshal(value, &want)
		got, err := decodeRecord(value)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
			t.Errorf("decodeRecord(%q) returned %+v and %v, want %+v and %v", value, got, err, want, wantErr)
		}
	})
}

func BenchmarkSummarizeOldRecord(b *testing.B) {
	value := encodeOldRecord(b)
	b.SetBytes(int64(len(value)))
	b.ReportAllocs()
	for b.Loop() {
		r, err := Parse(value)
		if err != nil {
			b.Fatal(err)
		}
		r.Correct(time.UTC, Clock{Now: r.Last().End})
		Summarize(r)
	}
}

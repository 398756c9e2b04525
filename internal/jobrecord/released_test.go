package jobrecord

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"
)

// parseReleasedRecord returns a record with every field that a version added, and checks that encoding it changes nothing. Clusters
// store such records, so the files must not change.
func parseReleasedRecord(t *testing.T, version string) Record {
	t.Helper()
	stored, err := os.ReadFile("testdata/record-" + version + ".json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := Parse(stored)
	if err != nil {
		t.Fatal(err)
	}
	var want bytes.Buffer
	if err := json.Compact(&want, stored); err != nil {
		t.Fatal(err)
	}
	if got, err := r.Encode(); err != nil || !bytes.Equal(got, want.Bytes()) {
		t.Errorf("Encode returned the error %v and the record\n%s\nwant the stored record\n%s", err, got, &want)
	}
	return r
}

func TestRecordOfVersion140KeepsItsFieldsAndTheirMeaning(t *testing.T) {
	r := parseReleasedRecord(t, "1.4.0")
	now := time.Date(2026, time.March, 7, 0, 30, 0, 0, time.UTC)
	summary, _ := Summarize(r)
	const problem = "lost its lock before it finished, because it reached its time limit, " +
		"and is late for its run of 2026-03-07 00:00:00 UTC, " +
		"and skipped its run of 2026-03-06 01:00:00 UTC, because it had already run under another schedule, " +
		`and is in a crontab that a replica cannot reload on "c"`
	if got := ProblemForJSON(summary.Problem(now, false)); got != problem {
		t.Errorf("the job's problem is %q, want %q", got, problem)
	}
	if got, want := summary.LastSuccess, time.Date(2026, time.March, 6, 0, 1, 0, 0, time.UTC); !got.Equal(want) {
		t.Errorf("the last success is at %v, want %v", got, want)
	}
	if !HasOtherStandby(&r, "other", now) {
		t.Error("HasOtherStandby returned false, want the stored standby to count")
	}
}

func TestStoredCausesOfVersion140KeepTheirMeaning(t *testing.T) {
	for cause, want := range map[string]string{
		"signal": "signal 9", "time_limit": "time limit", "stalled": "stalled",
		"broken": "broken by an operator", "expired": "lock expired", "not_started": "not started",
	} {
		if got, _ := describeCause(new(137), cause); got != want {
			t.Errorf("the stored cause %q is described as %q, want %q", cause, got, want)
		}
	}
}

func TestRecordOfVersion150KeepsItsFieldsAndTheirMeaning(t *testing.T) {
	r := parseReleasedRecord(t, "1.5.0")
	summary, _ := Summarize(r)
	ended := *r.Runs[1].Ended
	for elapsed, want := range map[time.Duration]string{time.Hour: "retrying", time.Hour + 2*time.Minute: "failed"} {
		if got := summary.State(ended.Add(elapsed), false).String(); got != want {
			t.Errorf("%v after an attempt with a retry delay of 1h, the job is %s, want %s", elapsed, got, want)
		}
	}
	if got, want := r.Runs[0].Keeps, KeepsStderr; got != want {
		t.Errorf("the first run keeps %q, want %q", got, want)
	}
	const want = "the command wrote no output"
	if got, _ := ExplainMissingOutput(&r.Runs[1], "a"); got != want {
		t.Errorf("the missing output of the last run is explained as %q, want %q", got, want)
	}
}

func TestRecordOfVersion160KeepsItsFieldsAndTheirMeaning(t *testing.T) {
	r := parseReleasedRecord(t, "1.6.0")
	if got, want := r.Runs[0].Trigger+" "+r.Runs[1].Trigger, TriggerManual+" "+TriggerRequest; got != want {
		t.Errorf("the runs have the triggers %q, want %q", got, want)
	}
	if got := FirstFailure(r.Last()); got == nil || got.Stderr != "no space left" {
		t.Errorf("the first failure is %+v, want the output of the first attempt", got)
	}
	if got, want := ScheduledEnd(r.Last()), time.Date(2026, time.March, 6, 0, 3, 0, 0, time.UTC); !got.Equal(want) {
		t.Errorf("the last scheduled attempt ended at %v, want %v", got, want)
	}
}

// The binary of version 1.6.0 wrote this record, after a failed attempt and two failed manual runs.
func TestManualRunsOfVersion160KeepTheirFirstFailureAndScheduledEnd(t *testing.T) {
	r := parseReleasedRecord(t, "1.6.0-manual")
	if got, want := r.Last().Trigger, TriggerManual; got != want {
		t.Errorf("the run has the trigger %q, want %q", got, want)
	}
	if got := FirstFailure(r.Last()); got == nil || got.Stderr != "no space left\n" {
		t.Errorf("the first failure is %+v, want the output of the scheduled attempt", got)
	}
	if got, want := ScheduledEnd(r.Last()), time.Date(2027, time.January, 4, 20, 48, 40, 119e6, time.UTC); !got.Equal(want) {
		t.Errorf("the scheduled attempt ended at %v, want %v", got, want)
	}
}

// The keys of conch jobs notify store these names. A renamed state would repeat every alert after an upgrade.
func TestAlertingStatesOfVersion150KeepTheirNames(t *testing.T) {
	for state, want := range map[State]string{
		StateInvalid: "invalid", StateFailed: "failed", StateOverrun: "overrun", StateLate: "late", StateMissed: "missed",
		StateWarning: "warning",
	} {
		if got := state.String(); got != want {
			t.Errorf("the state %d has the name %q, want %q", state, got, want)
		}
	}
}

// The binary of version 1.7.0 wrote this record, after three runs in one period, and with a replica whose line has --timeout.
func TestRecordOfVersion170KeepsItsFieldsAndTheirMeaning(t *testing.T) {
	r := parseReleasedRecord(t, "1.7.0")
	earlier := EarlierRuns(r.Last())
	if len(earlier) != 2 {
		t.Fatalf("the earlier runs are %+v, want 2", earlier)
	}
	if got, want := earlier[1].StoppedBy+": "+earlier[1].StopReason, "root@web1: it hangs"; got != want {
		t.Errorf("the second run was stopped by %q, want %q", got, want)
	}
	if !WasListed(&r) {
		t.Error("WasListed = false, want true for a job that has had a listed replica")
	}
	if got, want := r.notes.Rejected, "--timeout does not limit a job"; got == nil || got.Cause != want {
		t.Errorf("the rejection is %+v, want the cause %q", got, want)
	}
}

// A replica of version 1.7.0 wrote this listing when it was stopped.
func TestListingOfVersion170KeepsItsKeyAndFields(t *testing.T) {
	if got, want := ListingPrefix("team/report"), "team/conch-replicas/"; got != want {
		t.Errorf("ListingPrefix = %q, want %q", got, want)
	}
	stored, err := os.ReadFile("testdata/listing-1.7.0.json")
	if err != nil {
		t.Fatal(err)
	}
	want := &Listing{
		Host: "web1", PID: 30166,
		Started: time.Date(2027, time.January, 5, 16, 8, 13, 296e6, time.UTC),
		Stopped: time.Date(2027, time.January, 5, 16, 8, 17, 263e6, time.UTC),
		Jobs:    map[string]ListedLine{"report": {Hash: "a6ef", SinceMillis: 1799165293297, AllowsRun: true}},
	}
	if got := ParseListing(stored, 1); !reflect.DeepEqual(got, want) {
		t.Errorf("ParseListing = %+v, want %+v", got, want)
	}
}

// The holder of a named crontab of version 1.8.0 wrote this record and this listing, while it had a standby.
func TestNamedCrontabOfVersion180KeepsItsFieldsAndTheirMeaning(t *testing.T) {
	r := parseReleasedRecord(t, "1.8.0")
	if !IsInCrontab(&r) {
		t.Error("IsInCrontab = false, want true for a job of a named crontab")
	}
	stored, err := os.ReadFile("testdata/listing-1.8.0.json")
	if err != nil {
		t.Fatal(err)
	}
	const sinceMillis = 1799543552477
	want := &Listing{
		Host: "web1", PID: 5510, Started: time.Date(2027, time.January, 10, 1, 12, 32, 471e6, time.UTC),
		Jobs: map[string]ListedLine{
			"0a82":  {Hash: "6981", SinceMillis: sinceMillis, Position: "crontab:2"},
			"named": {Hash: "6981", SinceMillis: sinceMillis, AllowsRun: true, Position: "crontab:4"},
		},
		NotesNeed: true, Crontab: &ListedLine{Hash: "6981", SinceMillis: sinceMillis}, HolderToken: 67024439446864,
	}
	listing := ParseListing(stored, 1)
	if !reflect.DeepEqual(listing, want) {
		t.Fatalf("ParseListing = %+v, want %+v", listing, want)
	}
	now := want.Started.Add(time.Minute)
	summary, _ := Summarize(r)
	_, summary.Coverage = findListed([]*Listing{listing}, "team/web/named", now)
	if !summary.LacksStandby(now) {
		t.Error("LacksStandby = false, want true for a job that needs a standby and has one replica")
	}
}

// A replica of version 1.8.0 lists a job in this way after an edit has removed the job's line.
func TestRemovedJobInListingOfVersion180CountsAsRestart(t *testing.T) {
	listing := ParseListing([]byte(`{"jobs":{},"removed":{"report":"2027-01-10T01:12:32Z"}}`), 1)
	now := time.Date(2027, time.January, 10, 1, 12, 40, 0, time.UTC)
	if _, coverage := findListed([]*Listing{listing}, "report", now); coverage.IsEmpty {
		t.Error("the job has no replica 8 s after its line was removed, want the replica to count as restarting")
	}
}

//go:build unix

package e2e

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/internal/testing/tier"
	"github.com/conch-lock/conch/sdk/once"
)

// jobCall is one call of a once-per-period job, with all that determines its result. Times are Unix milliseconds.
type jobCall struct {
	Record      string // before the call
	Called, Now int64  // on the clocks of the caller and the cluster
	Moved       int64
	Every       int64
	At, Zone    string
	Retry, Fail bool
	Token       uint64
}

// jobOutcome is the result of a jobCall: ran, skipped, paused, failed or the code of an error, and the record afterwards.
// If clock skew has moved the call into another period, ran, skipped and failed have the prefix "moved and".
type jobOutcome struct{ Result, Record string }

// jobCell is the cluster and the lock of a jobCall for the Go package.
type jobCell struct {
	call   jobCall
	record string
}

var errJobFailed = errors.New("the job failed")

func (c *jobCell) TryLock() (once.Lock, uint64, error) { return c, 0, nil }
func (c *jobCell) Lock() (once.Lock, error)            { return c, nil }
func (c *jobCell) Read() ([]byte, error)               { return []byte(c.record), nil }
func (c *jobCell) Pause(time.Duration) error           { return errors.New("unexpected retry") }
func (c *jobCell) Token() uint64                       { return c.call.Token }
func (c *jobCell) Since() time.Time                    { return time.UnixMilli(c.call.Now) }
func (c *jobCell) Unlock()                             {}
func (c *jobCell) Clock() once.Clock {
	return once.Clock{Now: c.Since(), Moved: fromMillis(c.call.Moved)}
}

func (c *jobCell) Write(record []byte) error {
	c.record = string(record)
	return nil
}

func (c *jobCell) Run(once.Run) once.Ending {
	if c.call.Fail {
		return once.Ending{Exit: 1, Err: errJobFailed}
	}
	return once.Ending{}
}

// callJobInGo returns the outcome of a call according to package once.
func callJobInGo(t *testing.T, call jobCall) jobOutcome {
	zone, err := time.LoadLocation(call.Zone)
	if err != nil {
		testenv.SkipMissing(t, "install the time zone database to run this test: %v", err)
	}
	at, err := time.ParseDuration(strings.Replace(call.At, ":", "h", 1) + "m")
	must(t, err)
	cell := &jobCell{call: call, record: call.Record}
	caller := once.Caller{
		Cell: cell, Schedule: once.Schedule{Every: fromMillis(call.Every), At: at, Zone: zone}, Retry: call.Retry,
		Host: "host", User: "user", Now: func() time.Time { return time.UnixMilli(call.Called) },
	}
	var skipped *once.Skipped
	var moved *once.ClockSkewError
	result := "ran"
	switch err := caller.Call(); {
	case errors.As(err, &moved) && moved.Skipped:
		result = "moved and skipped"
	case moved != nil && moved.Err == nil:
		result = "moved and ran"
	case moved != nil:
		result = "moved and failed"
	case errors.As(err, &skipped) && skipped.Pause != nil:
		result = "paused"
	case skipped != nil:
		result = "skipped"
	case errors.Is(err, errJobFailed):
		result = "failed"
	case err != nil && strings.Contains(err.Error(), "not a job record"):
		result = "INVALID_ARGUMENT"
	default:
		must(t, err)
	}
	return jobOutcome{result, cell.record}
}

// randomJobCalls returns the calls of many jobs. The calls cross changes of daylight saving time, and meet changed
// schedules, pauses, wrong clocks and corrections of the cluster's clock.
func randomJobCalls(t *testing.T) (calls []jobCall) {
	const minute, hour, day = int64(60_000), int64(3_600_000), int64(86_400_000)
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(values ...int64) int64 { return values[random.IntN(len(values))] }
	rarely := func() bool { return random.IntN(10) == 0 }
	pickEvery := func() int64 { return pick(1000, 10*minute, hour, 90*minute, 6*hour, day, day, day, 7*day) }
	pickAt := func() string { return []string{"00:00", "01:00", "02:15", "02:30", "23:45"}[random.IntN(5)] }
	pickZone := func() string {
		return []string{"UTC", "Europe/Rome", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu"}[random.IntN(5)]
	}
	midnight := func(month time.Month, day int) int64 {
		return time.Date(2025, month, day, 0, 0, 0, 0, time.UTC).UnixMilli()
	}
	for range 40 {
		call := jobCall{Every: pickEvery(), At: pickAt(), Zone: pickZone()}
		actual := pick(midnight(3, 9), midnight(3, 30), midnight(4, 6), midnight(10, 5), midnight(10, 26), midnight(11, 2)) - 3*call.Every
		var clusterError int64
		for range 15 {
			actual += pick(0, call.Every/4, call.Every/2, call.Every, call.Every, 3*call.Every) + random.Int64N(call.Every/10)
			if rarely() {
				call.Every = pickEvery()
			}
			if rarely() {
				call.At = pickAt()
			}
			if rarely() {
				call.Zone = pickZone()
			}
			if rarely() || (clusterError != 0 && random.IntN(2) == 0) {
				next := pick(0, 0, 0, 3*day, -3*hour)
				call.Moved, clusterError = call.Moved+next-clusterError, next
			}
			if rarely() {
				call.Moved += hour // No node ran for this long.
			}
			call.Now, call.Called = actual+clusterError, actual+pick(0, 0, 0, 0, 50, -minute, minute, 3*hour, clusterError)
			call.Fail = random.IntN(3) == 0
			call.Retry = !call.Fail && random.IntN(2) == 0
			call.Token++
			if record, err := once.Parse([]byte(call.Record)); err == nil && record.Last() != nil {
				if earlier := time.UnixMilli(call.Now - pick(0, call.Every)); record.Paused(earlier) && random.IntN(2) == 0 {
					jobrecord.EndPause(&record, earlier)
				} else if rarely() {
					jobrecord.StartPause(&record, earlier, fromMillis(pick(0, call.Every/2, 3*call.Every)), "operator", "maintenance")
				}
				encoded, err := record.Encode()
				must(t, err)
				call.Record = string(encoded)
			}
			calls = append(calls, call)
			call.Record = callJobInGo(t, call).Record
		}
	}
	return calls
}

// unusualJobCalls returns calls that find records of other writers, or values that are not records.
func unusualJobCalls() (calls []jobCall) {
	const run = `{"begin":"2025-03-09T01:00:00.123456789+01:00","end":"2025-03-10T00:00:00Z","attempt":1,"started":"2025-03-09T00:00:01Z"}`
	const endedPause = `{"begin":"2025-03-07T00:00:00Z","end":"2025-03-07T00:00:00Z","missed":1,"started":"2025-03-03T00:00:00Z","ended":null}`
	for _, record := range []string{
		`{"every_ms":86400000,"at_ms":0,"runs":[` + endedPause + `,` + strings.Replace(run, `"attempt"`, `"missed":5,"attempt"`, 1) + `]}`,
		`{}`, `null`, `{"runs":[],"every_ms":0}`, `12`, `[]`, `text`, `{"owner":"me"}`, `{"every_ms":-1}`, `{"every_ms":"1"}`,
		`{"every_ms":1000,"at_ms":86400000}`, `{"every_ms":1000,"runs":[{"begin":"today"}]}`, `{"every_ms":1000,"runs":[1]}`,
		`{"every_ms":86400000,"runs":[` + run + `]}`, `{"every_ms":86400000,"at_ms":0,"runs":[` + run + `]}`,
	} {
		for _, day := range []int{6, 9, 12} {
			now := time.Date(2025, 3, day, 12, 0, 0, 0, time.UTC)
			call := jobCall{
				Record: record,
				Called: now.UnixMilli(),
				Now:    now.UnixMilli(),
				Every:  86_400_000,
				At:     "00:00",
				Zone:   "UTC",
				Token:  1,
			}
			corrected := call
			corrected.Moved = -3 * call.Every
			calls = append(calls, call, corrected)
		}
	}
	return calls
}

// normalizeRecord returns a record as the Go package writes it, in whole milliseconds and without the durations of its runs.
func normalizeRecord(t *testing.T, text string) string {
	record, err := once.Parse([]byte(text))
	if err != nil {
		return text
	}
	for i := range record.Runs {
		run := &record.Runs[i]
		run.Begin = run.Begin.UTC().Truncate(time.Millisecond)
		if run.Ended != nil && run.Ended.Sub(run.Started).Abs() < time.Minute {
			run.Ended = &run.Started
		}
	}
	encoded, err := record.Encode()
	must(t, err)
	return string(encoded)
}

// TestOnceInPythonAndNodeClientsRunsAndRecordsJobsLikeGoClient checks that once in Python and Node decides and records exactly as the Go
// package does.
func TestOnceInPythonAndNodeClientsRunsAndRecordsJobsLikeGoClient(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	calls := append(randomJobCalls(t), unusualJobCalls()...)
	wants, counts := make([]jobOutcome, len(calls)), map[string]int{}
	for i, call := range calls {
		wants[i] = callJobInGo(t, call)
		counts[wants[i].Result]++
	}
	if len(counts) != 8 {
		t.Errorf("the generated calls have %d kinds of result, want all 8; the counts are %v", len(counts), counts)
	}
	input, err := json.Marshal(calls)
	must(t, err)
	for client, command := range map[string][]string{
		"python": {"python3", "-B", "-c", pythonJobCalls},
		"node":   {"node", "--input-type=module", "-e", nodeJobCalls},
	} {
		t.Run(client, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "calls.json")
			must(t, os.WriteFile(file, input, 0o600))
			mustRunProgram(t, filepath.Join(repository, "clients", client), []string{"CALLS=" + file}, command...)
			output, err := os.ReadFile(file)
			must(t, err)
			var outcomes []jobOutcome
			must(t, json.Unmarshal(output, &outcomes))
			if len(outcomes) != len(calls) {
				t.Fatalf("the client returned %d outcomes, want %d, one for each call", len(outcomes), len(calls))
			}
			for i, call := range calls {
				got, want := outcomes[i], wants[i]
				got.Record, want.Record = normalizeRecord(t, got.Record), normalizeRecord(t, want.Record)
				if got != want {
					t.Fatalf("the %s client's outcome of call %d is %+v\n\nwant the Go client's outcome %+v\n\nthe call is %+v",
						client, i, got, want, call)
				}
			}
		})
	}
}

// pythonJobCalls is a script that replaces the calls in the file CALLS with their outcomes. The script responds to the
// client's requests itself.
const pythonJobCalls = `
import conch, json, logging, os, sys, time

def respond(endpoint, method, body, timeout, interrupter=None, polling=False, found=None):
    if body is None:
        interrupter.stopped.wait()
        return None
    if method == "Range":
        kvs = [{"value": call["Record"], "modRevision": "1"}] if call["Record"] else []
        return {"kvs": kvs, "clock": {"unixMs": str(call["Now"]), "movedMs": str(call["Moved"])}}
    if method == "Txn":
        call["Record"] = body["success"][0]["txn"]["success"][0]["put"]["value"]
        return {"succeeded": True, "revision": "2", "results": [{"txn": {"succeeded": True}}]}
    if method == "ShowSession":
        return {"session": {"locks": ["job"]}}
    return {"session": "1", "token": str(call["Token"]), "revision": "1"}

def job(lock, run):
    if call["Fail"]:
        raise ChildProcessError

client, outcomes, logged = conch.Client(), [], []
logging.getLogger("conch").addFilter(lambda entry: logged.append(entry.getMessage()))
client._transport.exchange, conch._wall_clock = respond, lambda: call["Called"]
for i, call in enumerate(json.load(open(os.environ["CALLS"]))):
    zone = __import__("zoneinfo").ZoneInfo(call["Zone"]) if i % 2 and sys.version_info >= (3, 9) else None
    os.environ["TZ"] = "Asia/Tokyo" if zone else call["Zone"]
    time.tzset()
    try:
        options = dict(every=call["Every"] / 1000, at=call["At"], zone=zone, retry=call["Retry"], ttl=600, labels={"host": "host", "user": "user"})
        outcome = client.once("job", job, **options)
        result = "ran" if outcome else "paused" if outcome.paused else "skipped"
    except ChildProcessError:
        result = "moved and failed" if logged and "CLOCK_SKEW" in logged.pop() else "failed"
    except conch.ConchError as e:
        result = "moved and " + ("ran" if e.details["ran"] else "skipped") if e.code == "CLOCK_SKEW" else e.code
    outcomes.append({"Result": result, "Record": call["Record"]})
with open(os.environ["CALLS"], "w") as f:
    json.dump(outcomes, f)
`

// nodeJobCalls is pythonJobCalls for Node.
const nodeJobCalls = `
import { readFileSync, writeFileSync } from "node:fs";
import * as conch from "./src/index.mjs";
import { Transport } from "./src/transport.mjs";

const client = new conch.Client(), outcomes = [], warned = [];
let call;
process.emitWarning = (_, { code }) => warned.push(code);
Transport.prototype.poll = () => new Promise(() => {});
Transport.prototype.attempt = async (method, body) => {
  if (typeof body === "function") body = body();
  if (method === "Range") return { kvs: call.Record ? [{ value: call.Record, modRevision: "1" }] : [], clock: { unixMs: String(call.Now), movedMs: String(call.Moved) } };
  if (method === "ShowSession") return { session: { locks: ["job"] } };
  if (method !== "Txn") return { session: "1", token: String(call.Token), revision: "1" };
  call.Record = body.success[0].txn.success[0].put.value;
  return { succeeded: true, revision: "2", results: [{ txn: { succeeded: true } }] };
};
Date.now = () => call.Called;
for (call of JSON.parse(readFileSync(process.env.CALLS))) {
  const timeZone = outcomes.length % 30 < 15 ? call.Zone : undefined;
  process.env.TZ = timeZone ? "Asia/Tokyo" : call.Zone;
  const options = { everyMs: call.Every, at: call.At, timeZone, retry: call.Retry, ttlMs: 600_000, labels: { host: "host", user: "user" } };
  const result = await client.once("job", options, () => call.Fail && Promise.reject({ code: "failed" })).then(
    ({ ran, paused }) => (ran ? "ran" : paused ? "paused" : "skipped"),
    (e) => (e.code === "CLOCK_SKEW" ? "moved and " + (e.details.ran ? "ran" : "skipped") : (warned.pop() === "CLOCK_SKEW" ? "moved and " : "") + (e.code ?? e.stack)));
  outcomes.push({ Result: result, Record: call.Record });
}
writeFileSync(process.env.CALLS, JSON.stringify(outcomes));
`

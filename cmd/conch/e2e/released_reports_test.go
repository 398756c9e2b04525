//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// The state of a job depends on the date: a job becomes late, a pause becomes too long, and an alert is repeated after a day. The tests
// therefore move the stored jobs to the present, and the release's reports with them.

// storedReports is what a release has printed about a cell.
type storedReports struct {
	Time   time.Time        // when the release printed the reports
	Output map[string][]any // the JSON values, by command line
}

// recordReports runs commands with the binary of a node. flags precedes each command line.
func recordReports(t *testing.T, n *cluster.Node, flags string, commands ...string) storedReports {
	t.Helper()
	reports := storedReports{Output: map[string][]any{}}
	for _, words := range commands {
		reports.Output[words] = readReport(t, n, flags+" "+words)
	}
	reports.Time = time.Now()
	return reports
}

// readReport runs a command with the binary of a node, and returns the JSON output with its times in UTC.
func readReport(t *testing.T, n *cluster.Node, words string) []any {
	t.Helper()
	return parseJSONLines([]byte(shiftTimes(mustRun(t, n.Binary, n, "-o json "+words), 0)))
}

// requireTexts fails unless the reports contain each text, so that a recording has every kind of data.
func (r *storedReports) requireTexts(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !r.contains(text) {
			t.Fatalf("the reports of the release lack %s, want every kind of data in them: %s", text, toJSON(r.Output))
		}
	}
}

func (r *storedReports) contains(text string) bool {
	return strings.Contains(string(toJSON(r.Output)), text)
}

func (r *storedReports) commands() []string { return slices.Sorted(maps.Keys(r.Output)) }

// positionOrNextDue is like readPosition, and also matches a job's next due time, which follows the calendar.
var positionOrNextDue = regexp.MustCompile(readPosition.String() + `|\.jobs\[\d+\]\.next$`)

// check compares what a node and the command line of its version report with what the release has reported.
func (r *storedReports) check(t *testing.T, when string, n *cluster.Node, commands ...string) {
	t.Helper()
	for _, words := range commands {
		for _, d := range findDifferencesExcept(positionOrNextDue, "", r.Output[words], readReport(t, n, words)) {
			t.Errorf("%s, the output of conch %s differs from the release: %s", when, words, d)
		}
	}
}

// checkRestoredJob checks the runs and the pause in a job's status after a restore. The rest of the status depends on the date of the
// restore, which adds a lost run to a period without a success.
func (r *storedReports) checkRestoredJob(t *testing.T, n *cluster.Node, flags, words string) {
	t.Helper()
	lasting := func(report []any) map[string]any {
		status := report[0].(map[string]any)
		runs := slices.DeleteFunc(slices.Clone(status["runs"].([]any)), func(run any) bool {
			return run.(map[string]any)["host"] == "unknown"
		})
		return map[string]any{"name": status["name"], "pause": status["pause"], "runs": runs}
	}
	for _, d := range findDifferencesExcept(readPosition, "", lasting(r.Output[words]), lasting(readReport(t, n, flags+" "+words))) {
		t.Errorf("after a restore, the output of conch %s %s differs from the release: %s", flags, words, d)
	}
}

// moveJobsToPresent adds the age of the reports to every time in a cell's job records, in the keys of conch jobs notify, and in the
// reports about jobs. It changes no other byte of a value, and leaves the listings of replicas as they are.
func (r *storedReports) moveJobsToPresent(t *testing.T, client *sdk.Client) {
	t.Helper()
	age := time.Since(r.Time).Truncate(time.Second)
	ctx, writes := timeoutContext(t, time.Minute), map[uint64][]sdk.Op{}
	for _, prefix := range []string{"once/", "notified/", "team/notified/"} {
		found, err := client.Range(ctx, sdk.Prefix(prefix))
		must(t, err)
		for _, kv := range found.KVs {
			writes[kv.ModRevision] = append(writes[kv.ModRevision], sdk.PutOp(kv.Key, []byte(shiftTimes(string(kv.Value), age))))
		}
	}
	// The keys keep the order of their revisions, which tells conch jobs notify whether the details of an alert belong to its state.
	for _, revision := range slices.Sorted(maps.Keys(writes)) {
		must(t, cluster.RetryUnknown(ctx, func() error { return errorOf(client.Txn(ctx, sdk.Txn{Then: writes[revision]})) }))
	}
	for words, report := range r.Output {
		if !strings.HasPrefix(words, "jobs ") {
			continue
		}
		fields := report[0].(map[string]any)
		for name, value := range fields {
			if name != "replicas" {
				fields[name] = parseJSONLines([]byte(shiftTimes(string(toJSON(value)), age)))[0]
			}
		}
	}
	r.Time = r.Time.Add(age)
}

// jsonTime matches a time in JSON text, as a string or in Unix milliseconds. It leaves out the zero time and the end of an indefinite
// pause.
var jsonTime = regexp.MustCompile(`"2\d{3}-\d\d-\d\dT[^"]+"|_ms":\d{13}\b`)

// shiftTimes adds a duration to the times in JSON text, and writes them in UTC.
func shiftTimes(text string, by time.Duration) string {
	return jsonTime.ReplaceAllStringFunc(text, func(match string) string {
		if millis, err := strconv.ParseInt(strings.TrimPrefix(match, `_ms":`), 10, 64); err == nil {
			return fmt.Sprint(`_ms":`, millis+by.Milliseconds())
		}
		if at, err := time.Parse(`"`+time.RFC3339+`"`, match); err == nil {
			return string(toJSON(at.Add(by).UTC()))
		}
		return match
	})
}

// readKeys returns the keys under a prefix, with their values.
func readKeys(t *testing.T, client *sdk.Client, prefix string) map[string]string {
	t.Helper()
	found, err := client.Range(timeoutContext(t, time.Minute), sdk.Prefix(prefix))
	must(t, err)
	values := map[string]string{}
	for _, kv := range found.KVs {
		values[kv.Key] = string(kv.Value)
	}
	return values
}

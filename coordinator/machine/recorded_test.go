package machine

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/testkit/tier"
	"pgregory.net/rapid"
)

// recordedDir has logs that every later version must apply with the same result. Each line has a prefix of the state hash
// after an entry, followed by the entry. The hash also covers the remembered replies.
const recordedDir = "testdata/recorded"

var recordAs = flag.String("record", "", "record a log under a new name, with the additions to the newest level that no recorded log has")

// recordedLimits are the limits of all recorded logs, and must not change.
var recordedLimits = Limits{
	Sessions: 12, Claims: 60, ClaimsOfSession: 12, Waiters: 8, Together: 3, Piece: 2, Tenures: 20, Audit: 20, Counted: 2,
	Store: store.Options{QuotaBytes: 40_000, KeepRevisions: 90, KeepMillis: 20_000, DropEvents: 40},
}

// TestReplayingRecordedLogsProducesRecordedStates checks that the effect of a log entry never changes. Each recorded log must produce the
// states that it produced when it was recorded, even if the machine is restored from a snapshot along the way.
func TestReplayingRecordedLogsProducesRecordedStates(t *testing.T) {
	if *recordAs != "" {
		recordLog(t, filepath.Join(recordedDir, *recordAs+".txt"))
	}
	for _, name := range recordedLogs(t) {
		for _, every := range []int{0, 7} { // entries between restarts
			t.Run(fmt.Sprintf("%s/%d", filepath.Base(name), every), func(t *testing.T) { replayLog(t, name, every) })
		}
	}
}

func replayLog(t *testing.T, name string, every int) {
	r := &replica{m: New(recordedLimits), limit: recordedLimits}
	r.limit.AwakeLocks = -1 // A restored machine parks every lock.
	for i, line := range readRecorded(t, name) {
		if every > 0 && i%every == every-1 {
			r.reloadSnapshot(t)
		}
		r.m.Begin()
		if err := r.m.Apply(uint64(i+1), 1, line.entry); err != nil {
			t.Fatalf("applying entry %d of the recorded log failed: %v", i+1, err)
		}
		r.m.Commit()
		if got := stateAfter(r.m); got != line.state {
			t.Fatalf("entry %d gives the state %s, want %s as recorded: the effect of an entry must never change. "+
				"Enable new behaviour with a new field of the command.\n%s", i+1, got, line.state, commandsOf(line.entry))
		}
	}
	if err := r.m.Check(); err != nil {
		t.Error(err)
	}
}

// stateAfter returns a prefix of the hash of a state.
func stateAfter(m *Machine) string {
	sum := m.Store().Hash()
	return fmt.Sprintf("%x", sum[:6])
}

// TestRecordedLogsContainEveryNewCommandKindAndField checks that the recorded logs cover every feature of an unreleased feature level that
// the random commands use.
func TestRecordedLogsContainEveryNewCommandKindAndField(t *testing.T) {
	tier.Require(t, tier.CI, "reads every recorded log again")
	if missing := unrecordedAdditions(t); len(missing) > 0 {
		t.Fatalf("no recorded log has %q: go test ./coordinator/machine -run TestReplayingRecordedLogsProducesRecordedStates -record NAME records one", missing)
	}
}

// unrecordedAdditions lists the additions of the newest level that random logs use and no recorded log contains.
func unrecordedAdditions(t *testing.T) []string {
	missing := map[string]bool{}
	for i := range 30 {
		maps.Copy(missing, drawLog(i).used)
	}
	for _, name := range recordedLogs(t) {
		for _, line := range readRecorded(t, name) {
			for _, used := range additionsIn(line.entry) {
				for _, addition := range used {
					delete(missing, addition)
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(missing))
}

// recordLog draws many logs in which every unrecorded addition takes effect, and writes the most active log.
func recordLog(t *testing.T, name string) {
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Stat of %s returned the error %v, want ErrNotExist: a recorded log must not change, so use another name", name, err)
	}
	missing, best := unrecordedAdditions(t), drawnLog{}
	const seeds = 200
	for i := range seeds { // The seeds differ from earlier runs, even if nothing is missing.
		l := drawLog(i + seeds*len(recordedLogs(t)))
		if !slices.ContainsFunc(missing, func(addition string) bool { return !l.used[addition] }) && l.revision > best.revision {
			best = l
		}
	}
	if best.revision == 0 {
		t.Fatalf("no random log uses all of %q successfully: make random_test.go draw them more often", missing)
	}
	writeRecorded(t, name, best.lines)
	t.Logf("%s has %q, which no other log has", name, missing)
}

// drawnLog is a randomly drawn log.
type drawnLog struct {
	lines    []logLine
	used     map[string]bool // the additions of the newest level that succeeded
	revision uint64          // the final revision
}

// logLine is an entry, with a prefix of the state hash after the entry.
type logLine struct {
	entry []byte
	state string
}

// drawLog draws a log at the newest level.
func drawLog(seed int) drawnLog {
	return rapid.Custom(func(t *rapid.T) drawnLog {
		m, w, l := New(recordedLimits), newEntryGenerator(t), drawnLog{used: map[string]bool{}}
		w.level = Newest
		for i := range 200 {
			entry := w.drawEntry()
			m.Begin()
			if err := m.Apply(uint64(i+1), 1, entry); err != nil {
				break // The corruption produced a field that no version knows.
			}
			results := m.Commit().Results
			for request, list := range additionsIn(entry) {
				if slices.ContainsFunc(results, func(r Result) bool { return r.Request == request && r.Reply.Code == OK }) {
					for _, addition := range list {
						l.used[addition] = true
					}
				}
			}
			l.lines, l.revision = append(l.lines, logLine{entry, stateAfter(m)}), m.Store().Revision()
			w.learnHolders(m)
		}
		return l
	}).Example(seed)
}

// additionsIn lists the kinds of commands and the fields in an entry that the last release does not know, by the
// number of the request.
func additionsIn(entry []byte) map[uint64][]string {
	all := map[uint64][]string{}
	h, _, _ := ReadHeader(entry)
	eachCommand(entry, func(c Command) {
		for _, flag := range h.flags() {
			if *flag.value {
				all[c.Request] = append(all[c.Request], fmt.Sprintf("field %d", flag.field))
			}
		}
		if h.rules != 0 {
			all[c.Request] = append(all[c.Request], fmt.Sprintf("rules %d", h.rules))
		}
		if c.Op.kind() > kindUsed {
			all[c.Request] = append(all[c.Request], fmt.Sprintf("commands of kind %d", c.Op.kind()))
		}
		var note func(f record.Field, value *record.Reader) bool
		note = func(f record.Field, value *record.Reader) bool { // This reads what was just written.
			if f != record.PermissionFields {
				value.Rest()
				all[c.Request] = append(all[c.Request], fmt.Sprintf("field %d", f))
			}
			for value.Len() > 0 {
				value.Uint()
				value.Block(note)
			}
			return true
		}
		if block := encodeFieldBlock(c.Op); len(block) > 0 {
			_ = record.ReadFields(block, note)
		}
	})
	return all
}

func eachCommand(entry []byte, f func(Command)) {
	_, rest, err := ReadHeader(entry)
	for len(rest) > 0 && err == nil {
		var one []byte
		one, rest, err = Split(rest)
		if err != nil {
			return
		}
		if c, err := Decode(one); err == nil {
			f(c)
		}
	}
}

func commandsOf(entry []byte) string {
	var b strings.Builder
	eachCommand(entry, func(c Command) { fmt.Fprintf(&b, "%T%+v\n", c.Op, c.Op) })
	return b.String()
}

func recordedLogs(t *testing.T) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(recordedDir, "*.txt"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func readRecorded(t *testing.T, name string) (lines []logLine) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for l := range strings.Lines(string(text)) {
		state, entry, _ := strings.Cut(strings.TrimSpace(l), " ")
		data, err := base64.StdEncoding.DecodeString(entry)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		lines = append(lines, logLine{data, state})
	}
	return lines
}

func writeRecorded(t *testing.T, name string, lines []logLine) {
	t.Helper()
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&b, "%s %s\n", l.state, base64.StdEncoding.EncodeToString(l.entry))
	}
	if err := os.WriteFile(name, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

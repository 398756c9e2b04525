package jobindex

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// parseTimeSlice is how long a read parses the records under one path before it turns to the next path.
const parseTimeSlice = 5 * time.Millisecond

// entry is one revision of a key under once/. The first reader that needs the record parses it.
type entry struct {
	name        string
	modRevision uint64

	parseOnce sync.Once
	parsed    atomic.Pointer[parsedRecord] // nil until the record is parsed
	lost      atomic.Bool                  // at the latest check, the unfinished last run no longer held its token

	withCoverage atomic.Pointer[jobrecord.Summary] // the latest copy of the summary that summaryWith has made, or nil
}

// parsedRecord is the result of parsing a key. It is immutable.
type parsedRecord struct {
	modRevision uint64             // newer than the entry's revision if the key changed after the scan
	summary     *jobrecord.Summary // nil if the record is invalid, or describes no job
	err         error
}

// isUnfinished reports whether the record has a last run without a recorded end.
func (p *parsedRecord) isUnfinished() bool {
	return p.summary != nil && jobrecord.IsUnexplained(p.summary.Last())
}

// parseTask is an entry and its key's current value.
type parseTask struct {
	entry  *entry
	record store.Record
}

// parseChanged parses the entries that no reader has parsed yet, for at most the given time. It returns false if the event loop does
// not respond.
func (x *Index) parseChanged(ctx context.Context, entries []*entry, clock jobrecord.Clock, limit time.Duration) bool {
	var tasks []parseTask
	for _, e := range entries {
		if e.parsed.Load() == nil {
			tasks = append(tasks, parseTask{entry: e})
		}
	}
	for step := range slices.Chunk(tasks, keysPerStep) {
		if !x.runStep(ctx, func() {
			for i := range step {
				step[i].record = x.getRecord(step[i].entry.name)
			}
		}) {
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	runInTurns(ctx, groupByTeam(tasks), func(t parseTask) {
		t.entry.parseOnce.Do(func() { t.entry.parsed.Store(summarize(t.record, clock)) })
	})
	return true
}

// TeamOf returns a job's name up to its first slash, which usually names a team. It returns "" for a name without a slash.
func TeamOf(name string) string { return name[:strings.IndexByte(name, '/')+1] }

// groupByTeam groups tasks by [TeamOf].
func groupByTeam(tasks []parseTask) (groups [][]parseTask) {
	indexes := map[string]int{}
	for _, t := range tasks {
		team := TeamOf(t.entry.name)
		i, ok := indexes[team]
		if !ok {
			i = len(groups)
			indexes[team], groups = i, append(groups, nil)
		}
		groups[i] = append(groups[i], t)
	}
	return groups
}

// runInTurns runs the tasks until ctx ends. The groups take turns, so that slow records under one path do not use up the time of the
// other paths.
func runInTurns(ctx context.Context, groups [][]parseTask, run func(parseTask)) {
	for len(groups) > 0 && ctx.Err() == nil {
		group := groups[0]
		for start := time.Now(); len(group) > 0 && time.Since(start) < parseTimeSlice; group = group[1:] {
			run(group[0])
		}
		groups = groups[1:]
		if len(group) > 0 {
			groups = append(groups, group)
		}
	}
}

func summarize(rec store.Record, clock jobrecord.Clock) *parsedRecord {
	r, err := parseRecord(rec.Value, clock)
	p := &parsedRecord{modRevision: rec.Mod, err: err}
	if s, ok := jobrecord.Summarize(r); ok {
		p.summary = &s
	}
	return p
}

// parseRecord decodes a job's record, and adjusts it to the cluster's clock.
func parseRecord(value string, clock jobrecord.Clock) (jobrecord.Record, error) {
	r, err := jobrecord.Parse([]byte(value))
	if err == nil {
		r.Correct(time.UTC, clock)
	}
	return r, err
}

// Package jobindex keeps a summary of each periodic job in a cell, for metrics and warnings. It parses a job's record only after
// the record has changed, and never on the cell's event loop.
package jobindex

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/locks"
)

const (
	// maxKeys is how many keys under once/ are indexed, in name order.
	maxKeys = 10_000
	// keysPerStep is how many keys one step on the event loop visits.
	keysPerStep = 500
	// refreshTimeout is how long a refresh waits for the event loop.
	refreshTimeout = time.Second
)

// Job is the state of one job that has run at least once.
type Job struct {
	Name string
	*jobrecord.Summary
	// Running is true if the last run has not ended, and still holds its lock or leadership.
	Running bool
}

// Snapshot is the state of a cell's jobs. It is immutable.
type Snapshot struct {
	Jobs []Job     // in name order
	Now  time.Time // the cluster's clock when the snapshot was taken

	started time.Time // the node's clock when the refresh started
}

// Config connects an Index to its cell.
type Config struct {
	// Do runs f on the cell's event loop, and waits for it. It returns false if the loop or ctx ends first.
	Do func(ctx context.Context, f func()) bool
	// Machine returns the replicated state. Clock returns the cluster's clock, and the sum of its corrections. Both are called
	// within Do.
	Machine func() *machine.Machine
	Clock   func() (millis, movedMillis int64)
}

// Index provides snapshots of a cell's jobs. It is safe for concurrent use.
type Index struct {
	cfg Config

	mu     sync.Mutex // serializes refreshes
	latest *Snapshot
	parsed map[string]parsedRecord // by key
	moved  time.Duration           // the clock correction that the parsed records include
}

// parsedRecord is the result of parsing one revision of a key.
type parsedRecord struct {
	modRevision uint64
	summary     *jobrecord.Summary // nil if the key holds no job record with a run
}

// New returns an empty Index.
func New(cfg Config) *Index { return &Index{cfg: cfg, latest: &Snapshot{}} }

// Refresh returns a snapshot that is at most maxAge older than the call. Concurrent calls share one scan. If the event loop does
// not respond in time, Refresh returns the previous snapshot. It must not be called on the event loop.
func (x *Index) Refresh(ctx context.Context, maxAge time.Duration) *Snapshot {
	oldest := time.Now().Add(-maxAge)
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.latest.started.After(oldest) {
		return x.latest
	}
	s := &Snapshot{started: time.Now()}
	records, clock, ok := x.readRecords(ctx)
	if !ok {
		return x.latest
	}
	s.Now, s.Jobs = clock.Now, x.parseChanged(records, clock)
	if x.markRunning(context.WithoutCancel(ctx), s.Jobs) { // Parsing does not count against the timeout.
		x.latest = s
	}
	return x.latest
}

// readRecords returns the keys under once/ and the cluster's clock. The values share their memory with the store.
func (x *Index) readRecords(ctx context.Context) (records []store.Record, clock jobrecord.Clock, ok bool) {
	query := store.Query{Space: store.Keys, Key: jobrecord.KeyPrefix, End: store.PrefixEnd(jobrecord.KeyPrefix)}
	for {
		var step []store.Record
		var millis, movedMillis int64
		if !x.cfg.Do(ctx, func() {
			millis, movedMillis = x.cfg.Clock()
			x.cfg.Machine().Store().Visit(query, func(rec store.Record) bool {
				step = append(step, rec)
				return len(step) < keysPerStep
			})
		}) {
			return nil, clock, false
		}
		records = append(records, step...)
		if len(step) < keysPerStep || len(records) >= maxKeys {
			return records, jobrecord.Clock{Now: time.UnixMilli(millis), Moved: time.Duration(movedMillis) * time.Millisecond}, true
		}
		query.Key = step[len(step)-1].Key + "\x00"
	}
}

// parseChanged returns the jobs in records. It reuses the summaries of unchanged records, unless the cluster's clock was corrected.
func (x *Index) parseChanged(records []store.Record, clock jobrecord.Clock) (jobs []Job) {
	previous := x.parsed
	if clock.Moved != x.moved {
		previous = nil
	}
	x.parsed, x.moved = make(map[string]parsedRecord, len(records)), clock.Moved
	for _, rec := range records {
		p := previous[rec.Key]
		if p.modRevision != rec.Mod {
			p = parsedRecord{rec.Mod, summarize(rec.Value, clock)}
		}
		key := strings.Clone(rec.Key) // The key may share its memory with the value.
		x.parsed[key] = p
		if p.summary != nil {
			jobs = append(jobs, Job{Name: strings.TrimPrefix(key, jobrecord.KeyPrefix), Summary: p.summary})
		}
	}
	return jobs
}

// summarize parses a job's record. It returns nil for any other value, and for a job that has never run.
func summarize(value string, clock jobrecord.Clock) *jobrecord.Summary {
	r, err := jobrecord.Parse([]byte(value))
	if err != nil {
		return nil
	}
	r.Correct(time.UTC, clock)
	if s, ok := jobrecord.Summarize(r); ok {
		return &s
	}
	return nil
}

// markRunning sets Running for the jobs whose last run has no recorded end. It returns false if the event loop does not respond.
func (x *Index) markRunning(ctx context.Context, jobs []Job) bool {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	var unfinished []*Job
	for i := range jobs {
		if last := jobs[i].Last(); last.Ended == nil && last.Exit == nil {
			unfinished = append(unfinished, &jobs[i])
		}
	}
	for len(unfinished) > 0 {
		step := unfinished[:min(len(unfinished), keysPerStep)]
		revisions := make([]uint64, len(step))
		for i, j := range step {
			revisions[i] = x.parsed[jobrecord.KeyPrefix+j.Name].modRevision
		}
		if !x.cfg.Do(ctx, func() {
			for i, j := range step {
				j.Running = isRunning(x.cfg.Machine(), j, revisions[i])
			}
		}) {
			return false
		}
		unfinished = unfinished[len(step):]
	}
	return true
}

// isRunning reports whether the job's last run still holds its token. It also returns true if the record has changed since
// modRevision, because the run may have recorded its end meanwhile.
func isRunning(m *machine.Machine, j *Job, modRevision uint64) bool {
	if rec, _ := m.Store().Get(store.Keys, jobrecord.KeyPrefix+j.Name); rec.Mod != modRevision {
		return true
	}
	name, token := locks.Name(cmp.Or(j.Last().Under, j.Name)), locks.Token(j.Last().Token)
	return m.Locks().Held(name, token) != nil || m.Elections().Leading(name, token) != nil
}

// Package jobindex keeps a summary of each periodic job in a cell, for metrics, warnings and the web UI.
//
// A read has four steps:
//
//  1. List the keys under once/ with their revisions. Concurrent reads share this scan.
//  2. Parse the records that have changed, on the reader's goroutine and for a limited time. A reader parses only the records that it
//     may see, and holds no lock of the index meanwhile, so one team's records cannot delay another team's reads.
//  3. Check which unfinished runs still hold their locks.
//  4. Read the keys in which the replicas of conch cron list their jobs.
//
// The cell's event loop only looks up keys and locks, in short steps. A snapshot says if a limit has left jobs out.
package jobindex

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/locks"
)

const (
	// MaxJobs is how many keys under once/ are indexed, in name order.
	MaxJobs = 20_000
	// keysPerStep is how many keys one step on the event loop visits.
	keysPerStep = 500
	// stepTimeout is how long a step waits for the event loop.
	stepTimeout = time.Second
)

// Job is the state of a job that has run or is declared, or whose record is invalid.
type Job struct {
	Name string
	// Summary is nil if the record is invalid. Invalid is then the reason.
	*jobrecord.Summary
	Invalid error
	// Running is true if the last run has not ended, and still holds its lock or leadership.
	Running bool
}

// State returns the job's state.
func (j *Job) State(now time.Time) jobrecord.State { return j.Summary.State(now, j.Running) }

// Problem says why the job needs attention, or returns "" for a healthy job.
func (j *Job) Problem(now time.Time) string {
	if j.Invalid != nil {
		return jobrecord.DescribeInvalid(j.Invalid)
	}
	return j.Summary.Problem(now, j.Running)
}

// Snapshot is the state of the jobs that one reader may see.
type Snapshot struct {
	Cell string
	Jobs []Job     // in name order
	Now  time.Time // the cluster's clock when the keys were listed

	Truncated bool // the cell has more than MaxJobs jobs, and the last jobs by name are missing
	Unparsed  int  // how many jobs are missing because the time for parsing ran out; the next read continues with them
	Stale     bool // the event loop did not respond, so the snapshot repeats an earlier state
}

// IsIncomplete reports whether the snapshot may lack a job or a job's problem.
func (s *Snapshot) IsIncomplete() bool { return s.Truncated || s.Unparsed > 0 || s.Stale }

// Query describes one read.
type Query struct {
	// MaxAge is how much older than the call the list of keys may be.
	MaxAge time.Duration
	// ParseTime limits the time that the read spends on changed records.
	ParseTime time.Duration
	// IsVisible selects jobs by name. If it is nil, the read covers all jobs.
	IsVisible func(name string) bool
}

// Config connects an Index to its cell.
type Config struct {
	Cell string // the cell's name
	// Do runs f on the cell's event loop, and waits for it. It returns false if the loop or ctx ends first.
	Do func(ctx context.Context, f func()) bool
	// Machine returns the replicated state. Clock returns the cluster's clock, and the sum of its corrections. Both are called
	// within Do.
	Machine func() *machine.Machine
	Clock   func() (millis, movedMillis int64)
}

// Index provides snapshots of a cell's jobs. It is safe for concurrent use. Its methods must not be called on the event loop.
type Index struct {
	cfg      Config
	listings listingCache

	mu     sync.Mutex // serializes scans
	latest *keyScan
}

// keyScan is the list of the keys under once/ at one time. It is immutable.
type keyScan struct {
	entries   []*entry // in name order
	truncated bool
	clock     jobrecord.Clock
	started   time.Time // on the node's clock
}

// New returns an empty Index.
func New(cfg Config) *Index {
	return &Index{cfg: cfg, listings: listingCache{byKey: map[string]*cachedListing{}}, latest: &keyScan{}}
}

// Read returns the current state of the selected jobs.
func (x *Index) Read(ctx context.Context, q Query) *Snapshot {
	scan, ok := x.scanKeys(ctx, q.MaxAge)
	var visible []*entry
	for _, e := range scan.entries {
		if q.IsVisible == nil || q.IsVisible(e.name) {
			visible = append(visible, e)
		}
	}
	ok = ok && x.parseChanged(ctx, visible, scan.clock, q.ParseTime)
	// A run is reported only after its lock was checked, so records that other readers parse from now on do not count.
	s := &Snapshot{Cell: x.cfg.Cell, Now: scan.clock.Now, Truncated: scan.truncated, Unparsed: len(visible)}
	parsed := slices.DeleteFunc(visible, func(e *entry) bool { return e.parsed.Load() == nil })
	s.Unparsed -= len(parsed)
	s.Stale = !ok || !x.markLost(ctx, parsed)
	jobs := slices.DeleteFunc(parsed, func(e *entry) bool { return e.parsed.Load().summary == nil && e.parsed.Load().err == nil })
	s.Jobs = make([]Job, len(jobs))
	for i, e := range jobs {
		p := e.parsed.Load()
		s.Jobs[i] = Job{Name: e.name, Summary: p.summary, Invalid: p.err, Running: p.isUnfinished() && !e.lost.Load()}
	}
	s.Stale = s.Stale || !x.addCoverage(ctx, s, jobs, q.ParseTime)
	return s
}

// ErrBusy means that the event loop did not respond in time.
var ErrBusy = errors.New("the node is busy: try again")

// StoredRecord is a job's whole record in the node's state. The record is empty if the job does not exist.
type StoredRecord struct {
	jobrecord.Record
	ModRevision uint64
	Now         time.Time // the cluster's clock when the record was read
	Running     bool      // see Job.Running
}

// ReadRecord returns a job's record. It fails with [ErrBusy], or because the record is invalid.
func (x *Index) ReadRecord(ctx context.Context, name string) (StoredRecord, error) {
	var rec store.Record
	var clock jobrecord.Clock
	if !x.runStep(ctx, func() { rec, clock = x.getRecord(name), x.readClock() }) {
		return StoredRecord{}, ErrBusy
	}
	r, err := parseRecord(rec.Value, clock)
	stored := StoredRecord{Record: r, ModRevision: rec.Mod, Now: clock.Now}
	if jobrecord.IsUnexplained(r.Last()) && !x.runStep(ctx, func() { stored.Running = x.holdsToken(name, r.Last()) }) {
		return StoredRecord{}, ErrBusy
	}
	return stored, err
}

// runStep runs f on the event loop. It returns false if the loop does not respond in time.
func (x *Index) runStep(ctx context.Context, f func()) bool {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return x.cfg.Do(ctx, f)
}

// readClock returns the cluster's clock. It runs on the event loop.
func (x *Index) readClock() jobrecord.Clock {
	millis, movedMillis := x.cfg.Clock()
	return jobrecord.Clock{Now: time.UnixMilli(millis), Moved: time.Duration(movedMillis) * time.Millisecond}
}

// getRecord returns a job's key, whose value shares its memory with the store. It runs on the event loop.
func (x *Index) getRecord(name string) store.Record {
	rec, _ := x.cfg.Machine().Store().Get(store.Keys, jobrecord.KeyPrefix+name)
	return rec
}

// scanKeys returns a scan that is at most maxAge older than the call. If the event loop does not respond, it returns the previous scan
// and false.
func (x *Index) scanKeys(ctx context.Context, maxAge time.Duration) (*keyScan, bool) {
	called := time.Now()
	ctx, cancel := context.WithTimeout(ctx, 2*stepTimeout) // Readers that queue behind a stalled scan do not each wait again.
	defer cancel()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.latest.started.After(called.Add(-maxAge)) {
		return x.latest, true
	}
	scan := &keyScan{started: time.Now()}
	var records []store.Record
	query := store.Query{Space: store.Keys, Key: jobrecord.KeyPrefix, End: store.PrefixEnd(jobrecord.KeyPrefix)}
	for len(records) <= MaxJobs {
		var step []store.Record
		var clock jobrecord.Clock
		if !x.runStep(ctx, func() {
			clock = x.readClock()
			x.cfg.Machine().Store().Visit(query, func(rec store.Record) bool {
				step = append(step, rec)
				return len(step) < keysPerStep
			})
		}) {
			return x.latest, false
		}
		records, scan.clock = append(records, step...), clock
		if len(step) < keysPerStep {
			break
		}
		query.Key = step[len(step)-1].Key + "\x00"
	}
	previous := x.latest.entries
	if scan.clock.Moved != x.latest.clock.Moved { // A correction of the cluster's clock changes the summaries.
		previous = nil
	}
	scan.entries, scan.truncated = mergeEntries(previous, records[:min(len(records), MaxJobs)]), len(records) > MaxJobs
	x.latest = scan
	return scan, true
}

// mergeEntries returns an entry for each record, and reuses the entries of unchanged records. Both lists are in name order.
func mergeEntries(previous []*entry, records []store.Record) []*entry {
	entries := make([]*entry, len(records))
	for i, rec := range records {
		name := strings.TrimPrefix(rec.Key, jobrecord.KeyPrefix)
		for len(previous) > 0 && previous[0].name < name {
			previous = previous[1:]
		}
		if len(previous) > 0 && previous[0].name == name && previous[0].modRevision == rec.Mod {
			entries[i] = previous[0]
		} else {
			entries[i] = &entry{name: strings.Clone(name), modRevision: rec.Mod} // The key may share its memory with the value.
		}
	}
	return entries
}

// markLost checks the parsed entries whose last run has no recorded end. It returns false if the event loop does not respond.
func (x *Index) markLost(ctx context.Context, parsed []*entry) bool {
	var unfinished []*entry
	for _, e := range parsed {
		if e.parsed.Load().isUnfinished() {
			unfinished = append(unfinished, e)
		}
	}
	for step := range slices.Chunk(unfinished, keysPerStep) {
		if !x.runStep(ctx, func() {
			for _, e := range step {
				e.lost.Store(x.isLost(e))
			}
		}) {
			return false
		}
	}
	return true
}

// isLost reports whether an unfinished run no longer holds its token. If the record has changed since it was parsed, the earlier
// result stays, because the run may have recorded its end meanwhile. It runs on the event loop.
func (x *Index) isLost(e *entry) bool {
	p := e.parsed.Load()
	if x.getRecord(e.name).Mod != p.modRevision {
		return e.lost.Load()
	}
	return !x.holdsToken(e.name, p.summary.Last())
}

// holdsToken reports whether a job's run still holds its lock or leadership. It runs on the event loop.
func (x *Index) holdsToken(job string, run *jobrecord.Run) bool {
	m, name, token := x.cfg.Machine(), locks.Name(cmp.Or(run.Under, job)), locks.Token(run.Token)
	return m.Locks().Held(name, token) != nil || m.Elections().Leading(name, token) != nil
}

package crontab

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// This file keeps the lines of a named crontab that share a flock file from overlapping after a takeover. The file excludes only the runs
// on one machine, and the runs of an earlier holder continue on their machine, whether that holder was stopped or has lost the lock.

// earlierRuns tracks which runs from before a term may still hold a flock file. It is safe for concurrent use.
type earlierRuns struct {
	mu     sync.Mutex
	byFile map[string][]string // the jobs of the term's first version, by flock file
	// byHash has the vanished jobs of the term's first sweep, by the hash of a flock file, or under "" if their line is unknown. It is nil
	// before that sweep.
	byHash map[string][]string
	ended  map[string]bool // the jobs that have no earlier run any more
}

// setJobs applies the first version of a term.
func (e *earlierRuns) setJobs(jobs []Job) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.byFile, e.ended = map[string][]string{}, map[string]bool{}
	for i := range jobs {
		for _, file := range jobs[i].FlockFiles() {
			e.byFile[file] = append(e.byFile[file], jobs[i].Name)
		}
	}
}

// addVanished applies the first sweep of a term, and ignores the others.
func (e *earlierRuns) addVanished(jobs []*vanishedJob) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byHash != nil {
		return
	}
	e.byHash = map[string][]string{}
	for _, job := range jobs {
		line := jobrecord.LineOf(&job.Record)
		if line == (jobrecord.Line{}) {
			e.byHash[""] = append(e.byHash[""], job.name)
		}
		for hash := range strings.FieldsSeq(line.Flock) {
			e.byHash[hash] = append(e.byHash[hash], job.name)
		}
	}
}

// candidates returns the other jobs that may have an earlier run with a file. isKnown is false before the first sweep.
func (e *earlierRuns) candidates(file, hash, ownName string) (names []string, isKnown bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	names = slices.Concat(e.byFile[file], e.byHash[hash], e.byHash[""])
	return slices.DeleteFunc(names, func(name string) bool { return name == ownName || e.ended[name] }), e.byHash != nil
}

func (e *earlierRuns) noteEnded(job string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ended[job] = true
}

// findFlockUser reports whether a run of another job from before the term may hold one of a job's flock files. It also returns that
// other job, if it is known. line has the job's hashes. t may be nil.
func (t *term) findFlockUser(ctx context.Context, job *Job, line jobrecord.Line) (user string, isInUse bool, err error) {
	if t == nil {
		return "", false, nil
	}
	hashes := strings.Fields(line.Flock)
	for i, file := range job.FlockFiles() {
		names, isKnown := t.earlier.candidates(file, hashes[i], job.Name)
		if !isKnown {
			return "", true, nil
		}
		for _, name := range names {
			if isRunning, err := t.hasEarlierRun(ctx, name); isRunning || err != nil {
				return name, true, err
			}
			t.earlier.noteEnded(name)
		}
	}
	return "", false, nil
}

// hasEarlierRun reports whether a run that has started before the term still holds its job's lock.
func (t *term) hasEarlierRun(ctx context.Context, job string) (bool, error) {
	found, err := t.hold.Read(ctx, job)
	if ignoreInvalid(found, err) != nil {
		return false, err
	}
	last := found.Record.Last()
	if last == nil || last.Ended != nil || last.Started.After(t.hold.Since()) {
		return false, nil
	}
	return t.hold.IsHeld(ctx, job, last.Token)
}

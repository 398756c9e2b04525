package crontab

import (
	"context"
	"slices"
	"sync"
)

// This file keeps the lines of a named crontab that share a flock file from overlapping after a takeover. The file excludes only the runs
// on one machine, and the runs of an earlier holder continue on their machine, whether that holder was stopped or has lost the lock.

// earlierRuns tracks which runs from before a term may still hold a flock file. It is safe for concurrent use.
type earlierRuns struct {
	mu     sync.Mutex
	byFile map[string][]string // the jobs of the term's first version that may have such a run, by flock file
	// isSwept is set once the term has found no vanished record. Until then, a job whose line is unknown may hold any file.
	isSwept bool
}

// setJobs applies the first version of a term.
func (e *earlierRuns) setJobs(jobs []Job) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.byFile = map[string][]string{}
	for i := range jobs {
		for _, file := range jobs[i].FlockFiles() {
			e.byFile[file] = append(e.byFile[file], jobs[i].Name)
		}
	}
}

func (e *earlierRuns) noteSwept() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.isSwept = true
}

// candidates returns the other jobs that may have an earlier run with a file. isKnown is false if a vanished job may have one too.
func (e *earlierRuns) candidates(file, ownName string) (names []string, isKnown bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.byFile[file]), func(name string) bool { return name == ownName }), e.isSwept
}

// noteEnded records that a job has no earlier run any more.
func (e *earlierRuns) noteEnded(file, job string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.byFile[file] = slices.DeleteFunc(e.byFile[file], func(name string) bool { return name == job })
}

// isFlockFileInUse reports whether a run of another job from before the term may hold one of a job's flock files. t may be nil.
func (t *term) isFlockFileInUse(ctx context.Context, job *Job) (bool, error) {
	if t == nil {
		return false, nil
	}
	for _, file := range job.FlockFiles() {
		names, isKnown := t.earlier.candidates(file, job.Name)
		if !isKnown {
			return true, nil
		}
		for _, name := range names {
			if isRunning, err := t.hasEarlierRun(ctx, name); isRunning || err != nil {
				return true, err
			}
			t.earlier.noteEnded(file, name)
		}
	}
	return false, nil
}

// hasEarlierRun reports whether a run that has started before the term still holds its job's lock.
func (t *term) hasEarlierRun(ctx context.Context, job string) (bool, error) {
	found, err := t.hold.Read(ctx, job)
	if err != nil && found.ModRevision == 0 { // An invalid record has no run, and stops only its own job.
		return false, err
	}
	last := found.Record.Last()
	if last == nil || last.Ended != nil || last.Started.After(t.hold.Since()) {
		return false, nil
	}
	return t.hold.IsHeld(ctx, job, last.Token)
}

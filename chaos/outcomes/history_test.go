package outcomes

import (
	"slices"
	"sync"
	"time"
)

type eventKind string

const (
	progressed eventKind = "progressed" // the resource has counted a unit of work
	failed     eventKind = "failed"     // the fault has ended a run of the work
	logged     eventKind = "logged"     // a machine has written a line to standard error
	sampled    eventKind = "sampled"    // the cluster's signals were read
)

// An event is an observation of one row.
type event struct {
	at       time.Time
	kind     eventKind
	machine  int
	shard    int
	text     string // the logged line, or the sample's warning if it has one
	alerting bool   // the sample has a metric with a value that fires an alert
}

func (e event) isSignal() bool { return e.text != "" && e.alerting }

// A history lists events in order of time.
type history []event

func (h history) where(keep func(event) bool) (kept history) {
	for _, e := range h {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

func (h history) of(kind eventKind) history {
	return h.where(func(e event) bool { return e.kind == kind })
}

func (h history) onMachine(machine int) history {
	return h.where(func(e event) bool { return e.machine == machine })
}

func (h history) inShard(shard int) history {
	return h.where(func(e event) bool { return e.shard == shard })
}

// between returns the events in [from, to).
func (h history) between(from, to time.Time) history {
	return h.where(func(e event) bool { return !e.at.Before(from) && e.at.Before(to) })
}

// gaps returns the lengths of the intervals into which the events divide [from, to).
func (h history) gaps(from, to time.Time) (gaps []time.Duration) {
	for _, e := range h.between(from, to) {
		gaps = append(gaps, e.at.Sub(from))
		from = e.at
	}
	return append(gaps, to.Sub(from))
}

// A recorder collects the history of a row from many goroutines.
type recorder struct {
	mu     sync.Mutex
	events history
}

func (r *recorder) add(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.at = time.Now()
	r.events = append(r.events, e)
}

func (r *recorder) history() history {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clip(r.events)
}

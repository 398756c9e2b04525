package metrics

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/locks"
)

// maxPrefixes limits how many lock name prefixes have their own histograms.
const maxPrefixes = 50

// otherPrefix is the label value for all prefixes beyond maxPrefixes.
const otherPrefix = "other"

// lockHistograms record how long claims wait for locks and hold them. Only the leader records, so that the sum over all nodes
// counts each claim once.
type lockHistograms struct {
	wait, hold *prometheus.HistogramVec

	mu       sync.Mutex // the event loops of all cells record concurrently
	prefixes map[string]prefixHistograms
}

type prefixHistograms struct{ wait, hold prometheus.Observer }

func newLockHistograms() *lockHistograms {
	histogram := func(name, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 4, 14), // to 19 hours
		}, []string{"prefix"})
	}
	return &lockHistograms{
		wait: histogram("conch_lock_wait_seconds",
			"Time from a lock request to its grant, by lock name up to the first slash. Recorded by the leader."),
		hold: histogram("conch_lock_hold_seconds",
			"Time for which a lock was held, by lock name up to the first slash. Recorded by the leader."),

		prefixes: make(map[string]prefixHistograms),
	}
}

// observe records the wait time of a granted claim, or the hold time of a claim that has ended.
func (t *lockHistograms) observe(at locks.Step, c *locks.Claim, why locks.EndReason) {
	of := t.forName(string(c.FirstName()))
	if why == locks.NotEnded {
		of.wait.Observe(millisToSeconds(at.Millis - c.Queued))
	} else if !c.IsCached() { // the hold time of a cached lock includes idle time
		of.hold.Observe(millisToSeconds(at.Millis - c.Since))
	}
}

func millisToSeconds(millis int64) float64 {
	return (time.Duration(millis) * time.Millisecond).Seconds()
}

// forName returns the histograms for the prefix of a lock name.
func (t *lockHistograms) forName(name string) prefixHistograms {
	prefix := name[:strings.IndexByte(name, '/')+1]
	t.mu.Lock()
	defer t.mu.Unlock()
	of, ok := t.prefixes[prefix]
	if ok {
		return of
	}
	if len(t.prefixes) >= maxPrefixes {
		prefix = otherPrefix
	}
	of = prefixHistograms{t.wait.WithLabelValues(prefix), t.hold.WithLabelValues(prefix)}
	if prefix != otherPrefix {
		t.prefixes[prefix] = of
	}
	return of
}

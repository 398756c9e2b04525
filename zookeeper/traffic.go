package zookeeper

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/coordinator"
)

// traffic counts the messages of all connections, for the metrics and the words.
type traffic struct {
	requests map[opcode]prometheus.Counter
	other    prometheus.Counter

	received, served, sent atomic.Int64
	// How long requests took, in microseconds. The least is kept with 1 added, so that 0 means none.
	least, most, total atomic.Int64
}

func (t *traffic) register(local *coordinator.Local, connections prometheus.Collector) {
	all := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "conch_zookeeper_requests_total", Help: "ZooKeeper requests, by operation.",
	}, []string{"op"})
	t.requests, t.other = map[opcode]prometheus.Counter{}, all.WithLabelValues("other")
	for op, name := range opNames {
		t.requests[op] = all.WithLabelValues(name)
	}
	local.Register(all)
	local.Register(connections)
}

// begin counts requests that are served together, and returns the time for end.
func (t *traffic) begin(list []*request) time.Time {
	for _, q := range list {
		if counter := t.requests[q.op]; counter != nil {
			counter.Inc()
		} else {
			t.other.Inc()
		}
	}
	t.received.Add(int64(len(list)))
	return time.Now()
}

// end counts so many requests as served. Of two extremes at the same moment, one may be lost.
func (t *traffic) end(n int, began time.Time) {
	took := time.Since(began).Microseconds()
	t.served.Add(int64(n))
	t.total.Add(int64(n) * took)
	if least := t.least.Load(); least == 0 || took+1 < least {
		t.least.Store(took + 1)
	}
	if took > t.most.Load() {
		t.most.Store(took)
	}
}

// latency returns how long requests took, in milliseconds.
func (t *traffic) latency() (least int64, average float64, most int64) {
	return t.least.Load() / 1000, float64(t.total.Load()) / float64(max(1, t.served.Load())) / 1000, t.most.Load() / 1000
}

// outstanding returns how many requests are being served.
func (t *traffic) outstanding() int64 {
	served := t.served.Load()
	return t.received.Load() - served
}

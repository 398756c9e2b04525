package zookeeper

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/coordinator"
)

// requestStats counts the messages of all connections, for the metrics and the four-letter commands.
type requestStats struct {
	countersByOp    map[opcode]prometheus.Counter
	otherOpsCounter prometheus.Counter

	received, served, sent atomic.Int64
	// Request latencies in microseconds. The minimum is stored plus 1, so that 0 means that there is no sample yet.
	minLatencyMicros, maxLatencyMicros, totalLatencyMicros atomic.Int64
}

func (t *requestStats) register(local *coordinator.Local, connections prometheus.Collector) {
	all := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "conch_zookeeper_requests_total", Help: "ZooKeeper requests, by operation.",
	}, []string{"op"})
	t.countersByOp, t.otherOpsCounter = map[opcode]prometheus.Counter{}, all.WithLabelValues("other")
	for op, name := range opNames {
		t.countersByOp[op] = all.WithLabelValues(name)
	}
	local.Register(all)
	local.Register(connections)
}

// recordReceived counts a batch of requests, and returns the start time to pass to recordServed.
func (t *requestStats) recordReceived(list []*request) time.Time {
	for _, q := range list {
		if counter := t.countersByOp[q.op]; counter != nil {
			counter.Inc()
		} else {
			t.otherOpsCounter.Inc()
		}
	}
	t.received.Add(int64(len(list)))
	return time.Now()
}

// recordServed counts n requests as served. Concurrent calls may lose an update of the minimum or maximum latency.
func (t *requestStats) recordServed(n int, began time.Time) {
	took := time.Since(began).Microseconds()
	t.served.Add(int64(n))
	t.totalLatencyMicros.Add(int64(n) * took)
	if least := t.minLatencyMicros.Load(); least == 0 || took+1 < least {
		t.minLatencyMicros.Store(took + 1)
	}
	if took > t.maxLatencyMicros.Load() {
		t.maxLatencyMicros.Store(took)
	}
}

// latency returns the minimum, average and maximum request latency in milliseconds.
func (t *requestStats) latency() (minimum int64, average float64, maximum int64) {
	return t.minLatencyMicros.Load() / 1000, float64(t.totalLatencyMicros.Load()) / float64(max(1, t.served.Load())) / 1000,
		t.maxLatencyMicros.Load() / 1000
}

// outstanding returns how many requests are being served.
func (t *requestStats) outstanding() int64 {
	served := t.served.Load()
	return t.received.Load() - served
}

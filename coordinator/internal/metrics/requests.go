package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/locks"
)

// Requests has the metrics that request handling updates. All cells of a node share them.
type Requests struct {
	SlowStreams    prometheus.Counter // streams closed because the client did not read
	LaggingWatches prometheus.Counter
	Panics         prometheus.Counter
	ProtocolErrors prometheus.Counter
	WatchEvents    prometheus.Counter

	requests *prometheus.CounterVec
	latency  *prometheus.HistogramVec
	quotas   *prometheus.CounterVec
	locks    *lockHistograms
	// succeeded and latencyByKind are indexed by the kind of request, which avoids a label lookup for each request.
	succeeded     []prometheus.Counter
	latencyByKind []prometheus.Observer
}

// NewRequests returns request metrics that are not registered.
func NewRequests() *Requests {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m := &Requests{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "conch_requests_total", Help: "Requests completed, by method and code.",
		}, []string{"method", "code"}),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "conch_request_seconds", Help: "Request latency from receipt to response, by method.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2.5, 13),
		}, []string{"method"}),
		SlowStreams:    counter("conch_streams_cut_off_total", "Streams closed because the client did not read from them."),
		LaggingWatches: counter("conch_watches_lagging_total", "Watches cancelled because the client read too slowly."),
		Panics:         counter("conch_panics_total", "Requests that failed with a panic in the server."),
		ProtocolErrors: counter("conch_connections_malformed_total", "Connections closed because of a protocol error by the client."),
		WatchEvents:    counter("conch_watch_events_total", "Events sent to watchers."),
		quotas: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "conch_quota_refusals_total", Help: "Requests rejected because a quota was exceeded, by quota and resource.",
		}, []string{"quota", "resource"}),
		locks: newLockHistograms(),
	}
	for _, k := range service.Kinds() {
		m.latencyByKind = append(m.latencyByKind, m.latency.WithLabelValues(k.Name))
		m.succeeded = append(m.succeeded, m.requests.WithLabelValues(k.Name, api.Code_OK.String()))
	}
	return m
}

// ObserveResponse counts a response and records its latency.
func (m *Requests) ObserveResponse(k *service.Kind, code api.Code, began time.Time) {
	if code == api.Code_OK {
		m.succeeded[k.Number].Inc()
	} else {
		m.requests.WithLabelValues(k.Name, code.String()).Inc()
	}
	m.latencyByKind[k.Number].Observe(time.Since(began).Seconds())
}

// CountQuotaExceeded counts a request that exceeded a quota.
func (m *Requests) CountQuotaExceeded(quota string, r rbac.Resource) {
	m.quotas.WithLabelValues(quota, r.Label()).Inc()
}

func (m *Requests) register(r *prometheus.Registry) {
	r.MustRegister(m.requests, m.latency, m.SlowStreams, m.LaggingWatches, m.Panics, m.ProtocolErrors,
		m.WatchEvents, m.quotas, m.locks.wait, m.locks.hold)
}

// ObserveClaim records the wait time of a claim that was granted, or the hold time of a claim that has ended.
func (m *Requests) ObserveClaim(at locks.Step, c *locks.Claim, why locks.EndReason) {
	m.locks.observe(at, c, why)
}

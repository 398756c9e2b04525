package metrics

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/coordinator/internal/damage"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/transport"
)

// Node provides the values of a node at scrape time.
type Node struct {
	Cluster, Name, Version string
	ID                     raftnode.NodeID
	Stats                  func() NodeStats
	PeerName               func(raftnode.NodeID) string
	DefaultCell            *Cell
	// OtherCells returns the replicas of the other cells on this node, by cell name.
	OtherCells func() map[string]Replica
	// Health returns the health of the whole cluster, or nil if this node does not export it.
	Health func() *health.Report
}

// NodeStats are the values that the cells of a node share.
type NodeStats struct {
	RequestsInFlight, BytesInFlight int64
	ClientPort                      clientport.Stats
	Peers                           []transport.PeerStats
	Damage                          []damage.Finding
	IdleEvictions                   uint64 // connections evicted to free memory
	DroppedLogLines                 uint64
	CertificateExpiry               map[string]certs.Validity // by port
}

// putFunc exports one sample of a metric in descriptions.
type putFunc func(name string, v float64, labels ...string)

// nodeCollector exports the metrics of the node and of its default cell.
type nodeCollector struct {
	node  Node
	descs map[string]*prometheus.Desc
}

func newNodeCollector(n Node) *nodeCollector {
	c := &nodeCollector{node: n, descs: map[string]*prometheus.Desc{}}
	for _, d := range descriptions {
		c.descs[d.name] = prometheus.NewDesc(d.name, d.help, d.labels, nil)
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		ch <- c.descs[d.name]
	}
}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	put := func(name string, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(c.descs[name], valueType(name), v, labels...)
	}
	n := c.node
	n.DefaultCell.collect(put)
	s := n.Stats()
	put("conch_requests_in_flight", float64(s.RequestsInFlight))
	put("conch_requests_in_flight_bytes", float64(s.BytesInFlight))
	put("conch_connections", float64(s.ClientPort.Connections))
	put("conch_connections_accepted_total", float64(s.ClientPort.Accepted))
	put("conch_connections_limited_total", float64(s.ClientPort.Limited))
	put("conch_connections_crowded_out_total", float64(s.ClientPort.EvictedForMemory))
	put("conch_idle_connections_evicted_total", float64(s.IdleEvictions))
	put("conch_accept_failures_total", float64(s.ClientPort.Failures))
	put("conch_client_received_bytes_total", float64(s.ClientPort.Received))
	put("conch_client_sent_bytes_total", float64(s.ClientPort.Sent))
	put("conch_log_lines_dropped_total", float64(s.DroppedLogLines))
	for port, validity := range s.CertificateExpiry {
		put("conch_certificate_expiry_timestamp_seconds", float64(validity.Expiry.Unix()), port)
		put("conch_certificate_renewal_timestamp_seconds", float64(validity.Renewal.Unix()), port)
	}
	for _, kind := range health.DamageKinds() {
		put("conch_node_damaged", oneIf(slices.ContainsFunc(s.Damage, func(f damage.Finding) bool { return f.Kind == kind })), kind)
	}
	put("conch_node_info", 1, n.Cluster, n.Name, peers.IDText(n.ID), n.Version)
	for _, p := range s.Peers {
		collectPeer(func(name string, v float64) { put(name, v, peers.IDText(p.ID), n.PeerName(p.ID)) }, p)
	}
}

func collectPeer(put func(name string, v float64), p transport.PeerStats) {
	put("conch_peer_connected", oneIf(p.Connected))
	put("conch_peer_round_trip_seconds", p.RoundTrip.Seconds())
	put("conch_peer_queued_bytes", float64(p.QueuedBytes))
	put("conch_peer_sent_bytes_total", float64(p.SentBytes))
	put("conch_peer_received_bytes_total", float64(p.ReceivedBytes))
	put("conch_peer_sent_messages_total", float64(p.SentMessages))
	put("conch_peer_dropped_messages_total", float64(p.DroppedFull+p.DroppedLost+p.DroppedTooLarge))
	put("conch_peer_flushes_total", float64(p.Flushes))
	put("conch_peer_connects_total", float64(p.Connects))
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func valueType(name string) prometheus.ValueType {
	if strings.HasSuffix(name, "_total") {
		return prometheus.CounterValue
	}
	return prometheus.GaugeValue
}

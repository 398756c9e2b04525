package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/internal/health"
)

// healthCollector exports the health of the whole cluster as metrics.
type healthCollector struct {
	report func() *health.Report

	healthy, failureTolerance, problems *prometheus.Desc
}

func newHealthCollector(report func() *health.Report) *healthCollector {
	return &healthCollector{
		report: report,
		healthy: prometheus.NewDesc("conch_cell_healthy",
			"1 if the cell has a leader, and all its replicas vote and have caught up.", []string{"cell"}, nil),
		failureTolerance: prometheus.NewDesc("conch_cell_failure_tolerance",
			"Voters that the cell can still lose; -1 if it cannot commit.", []string{"cell"}, nil),
		problems: prometheus.NewDesc("conch_health_problems",
			"Problems that make conch status --check fail, by kind: cell, vote, frontend, link, zone or auth.", []string{"kind"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *healthCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.healthy
	ch <- c.failureTolerance
	ch <- c.problems
}

// Collect implements prometheus.Collector.
func (c *healthCollector) Collect(ch chan<- prometheus.Metric) {
	report := c.report()
	if report == nil {
		return
	}
	for _, cell := range report.Cells {
		ch <- prometheus.MustNewConstMetric(c.healthy, prometheus.GaugeValue, oneIf(cell.Healthy()), cell.Name)
		ch <- prometheus.MustNewConstMetric(c.failureTolerance, prometheus.GaugeValue, float64(cell.FailureTolerance()), cell.Name)
	}
	counts := map[string]float64{
		health.KindCell: 0, health.KindVote: 0, health.KindFrontend: 0, health.KindLink: 0, health.KindZone: 0, health.KindAuth: 0,
	}
	for _, p := range report.Problems() {
		counts[p.GetWhat()]++
	}
	for kind, n := range counts {
		ch <- prometheus.MustNewConstMetric(c.problems, prometheus.GaugeValue, n, kind)
	}
}

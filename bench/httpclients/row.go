//go:build linux

package main

import (
	"fmt"
	"slices"
)

// row is one way to use a client, with Conch and with etcd.
type row struct {
	name        string
	withTLS     bool
	conch, etcd *driver
}

// format returns a row of a Markdown table. The speed-up is computed within each round.
func (r row) format(callers int) string {
	var speedUps []float64
	for round, rate := range r.conch.rates[callers] {
		speedUps = append(speedUps, rate/r.etcd.rates[callers][round])
	}
	tls := "no"
	if r.withTLS {
		tls = "yes"
	}
	return fmt.Sprintf("| %s | %s | %d | %.0f | %.0f | %.1f× (%.1f–%.1f) | %.2f, %.2f |", r.name, tls, callers,
		median(r.conch.rates[callers]), median(r.etcd.rates[callers]),
		median(speedUps), slices.Min(speedUps), slices.Max(speedUps),
		median(r.conch.cpuMillis[callers]), median(r.etcd.cpuMillis[callers]))
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

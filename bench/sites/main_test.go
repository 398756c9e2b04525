package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/table"
	"github.com/conch-lock/conch/testkit/tier"
	"github.com/conch-lock/conch/testkit/wan"
)

func TestBadFlagsAreRejected(t *testing.T) {
	for line, want := range map[string]string{
		"-rtt 30ms,150ms": "<nil>",
		"-rtt 30":         `-rtt: "30" must be a duration`,
		"-rtt 1s":         `-rtt: "1s" must be a duration`,
		"-failovers 0":    "must be at least 1",
		"fast":            "unexpected argument",
	} {
		if _, err := parseOptions(strings.Fields(line)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("parseOptions(%q) returned the error %q, want %q in it (<nil> means no error)", line, fmt.Sprint(err), want)
		}
	}
}

// TestMeasuredLatenciesIncludeRoundTripsBetweenSites checks that no figure is below the round trips that its operation needs.
func TestMeasuredLatenciesIncludeRoundTripsBetweenSites(t *testing.T) {
	tier.Require(t, tier.Full, "runs real processes in network namespaces")
	wan.Require(t)
	s, dir := &conch.System{}, t.TempDir()
	if err := s.Prepare(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	samples, err := measureLayout(t.Context(), s, layout{roundTrip: 30 * time.Millisecond}, dir, options{locks: 1, failovers: 1})
	if err != nil {
		t.Fatal(err)
	}
	for measure, least := range map[string]float64{
		"acquire from the leader's site":            30,
		"acquire from the second site":              60,
		"SIGKILL of the leader, to the first write": 90,
		"terms per failover":                        1,
	} {
		i := slices.IndexFunc(samples, func(s table.Sample) bool { return s.Row.Measure == measure })
		if i < 0 {
			t.Errorf("no sample has the measure %q, want one; the samples are %+v", measure, samples)
		} else if samples[i].Value < least {
			t.Errorf("the measure %q has the value %v, want at least %v", measure, samples[i].Value, least)
		}
	}
}

//go:build linux

package procs

import (
	"bytes"
	"flag"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
	"github.com/conch-lock/conch/testkit/wan"
)

func parseFlags(t *testing.T, line string) config {
	t.Helper()
	var cfg config
	f := flag.NewFlagSet("", flag.ContinueOnError)
	cfg.registerFlags(f)
	if err := f.Parse(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestLargeWritesFromDistantSitesCauseNoViolations makes one large write from each site, on the worst links that Conch supports.
func TestLargeWritesFromDistantSitesCauseNoViolations(t *testing.T) {
	tier.Require(t, tier.Nodes, "runs real processes for a minute")
	wan.Require(t)
	binary, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	cfg := parseFlags(t, "-sites -steady -for 45s -large-every 15s -seed 1")
	cfg.binary, cfg.out, cfg.withoutJava = binary, &out, true
	r, err := runChaos(t.Context(), cfg)
	if err != nil {
		t.Fatalf("the chaos run failed: %v\n%s", err, out.Bytes())
	}
	r.print(&out)
	if len(r.violations) > 0 || r.abortErr != nil {
		t.Fatalf("the run has %d violations and the abort error %v, want neither:\n%s", len(r.violations), r.abortErr, out.Bytes())
	}
	if got := r.operations[largeWrites]; got != 3 {
		t.Errorf("the run made %d large writes, want 3", got)
	}
}

func TestInvalidMultiSiteFlagsAreRejected(t *testing.T) {
	for line, want := range map[string]string{
		"":                       "<nil>",
		"-sites -steady":         "<nil>",
		"-steady":                "-steady requires -sites",
		"-sites -nodes 5":        "cannot be combined",
		"-sites -rtt 2s":         "-rtt must be",
		"-sites -mbit NaN":       "-mbit must be",
		"-sites -ttl 1ms":        "-ttl must be",
		"-sites -loss 100":       "-loss must be",
		"-sites -large-every 0s": "-large-every must be",
	} {
		if err := parseFlags(t, line).checkSiteFlags(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("checkSiteFlags for %q returned the error %v, want its text to contain %q", line, err, want)
		}
	}
}

func TestRaftTermCheckReportsOnlyElectionsAfterItsStartTime(t *testing.T) {
	views := []leaderView{
		{leader: "n1", term: 2, from: time.Second, to: 5 * time.Second},
		{leader: "n2", term: 3, from: 5 * time.Second, to: math.MaxInt64},
	}
	for since, want := range map[time.Duration]string{
		6 * time.Second: "<nil>",
		2 * time.Second: "raised the term from 2 to 3 after 3s",
		0:               "names no leader",
	} {
		if err := checkTermStays(views, since); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("checkTermStays since %v returned the error %v, want its text to contain %q", since, err, want)
		}
	}
}

func TestFailedCommandIsAViolationUnlessItsSiteIsDown(t *testing.T) {
	outages := []outage{{nodes: []string{"n1"}, from: 90 * time.Second}}
	for site, want := range map[string]int{"n1": 0, "n2": 1} {
		failed := []failedCommand{{line: "lock job", from: 100 * time.Second, to: 105 * time.Second, site: site}}
		if got := checkCommands(failed, outages, 3); len(got) != want {
			t.Errorf("a command failed at the site of %s while n1 was down: got the violations %q, want %d violations", site, got, want)
		}
	}
}

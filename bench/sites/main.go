// Command sites compares Conch with etcd across three emulated sites. Run it as root in the directory bench:
//
//	go run ./sites
//
// For each round-trip time, the command measures how long a lock takes from each site, and how long a failover takes after the
// Raft leader is killed. The two systems run at the same time, each on its own network.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
	"github.com/conch-lock/conch/testkit/wan"
)

// maxRoundTrip limits -rtt, because both systems elect no stable leader far beyond it.
const maxRoundTrip = 500 * time.Millisecond

// options holds the flags.
type options struct {
	roundTrips       []time.Duration
	locks, failovers int
	data             string
	lockCall         bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o, err := parseOptions(os.Args[1:])
	if err == nil {
		err = runComparison(ctx, o)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseOptions(args []string) (o options, err error) {
	f := flag.NewFlagSet("sites", flag.ContinueOnError)
	roundTrips := f.String("rtt", "30ms,80ms,150ms", "round-trip times between distant sites, with commas between")
	f.IntVar(&o.locks, "locks", 21, "number of timed locks from each site")
	f.IntVar(&o.failovers, "failovers", 20, "number of failovers at each round-trip time")
	f.BoolVar(&o.lockCall, "lock-call", false, "measure only etcd's Lock call against both systems, on loopback and at each -rtt")
	f.StringVar(&o.data, "data", os.TempDir(), "directory for the data of the servers; it should be on a disk")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: there are only flags, see -help", f.Arg(0))
	}
	if o.locks < 1 || o.failovers < 1 {
		return o, fmt.Errorf("-locks and -failovers must be at least 1, got %d and %d", o.locks, o.failovers)
	}
	for word := range strings.SplitSeq(*roundTrips, ",") {
		d, err := time.ParseDuration(word)
		if err != nil || d < nearRoundTrip || d > maxRoundTrip {
			return o, fmt.Errorf("-rtt: %q must be a duration between %v and %v", word, nearRoundTrip, maxRoundTrip)
		}
		o.roundTrips = append(o.roundTrips, d)
	}
	return o, nil
}

// runComparison measures both systems in every layout, and prints the table. After an error, it prints what was measured before.
func runComparison(ctx context.Context, o options) error {
	if err := wan.Check(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.data, "conch-sites-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	systems := []system.Placeable{&conch.System{}, &etcd.System{}}
	var header table.Header
	var columns []string
	for _, s := range systems {
		if err := s.Prepare(ctx, dir); err != nil {
			return err
		}
		header.Settings = append(header.Settings, table.SettingsOf{System: s.Name(), Lines: s.Settings()[:1]})
		columns = append(columns, s.Recipes()[0].Name)
	}
	results := table.New([]string{latencyKind, failoverKind}, columns)
	defer func() { fmt.Printf("%s", results.Markdown(header)) }()
	addSamples := func(samples [][]table.Sample) {
		for i, column := range columns {
			for window, sample := range samples[i] { // The table computes a ratio for each pair of samples in the same window.
				results.Window(window)
				results.Add(column, []table.Sample{sample})
			}
		}
	}
	if o.lockCall {
		for _, roundTrip := range append([]time.Duration{0}, o.roundTrips...) {
			samples, err := compareLockCalls(ctx, systems, roundTrip, dir, o.locks)
			if err != nil {
				return err
			}
			addSamples(samples)
		}
		return nil
	}
	for _, roundTrip := range o.roundTrips {
		for _, l := range []layout{{roundTrip: roundTrip}, {roundTrip: roundTrip, tieBreaker: true}} {
			fmt.Fprintln(os.Stderr, "measuring", l)
			samples := make([][]table.Sample, len(systems))
			err := system.Parallel(ctx, len(systems), len(systems), func(ctx context.Context, i int) (err error) {
				samples[i], err = measureLayout(ctx, systems[i], l, dir, o)
				if err != nil {
					return fmt.Errorf("%s, %v: %w", systems[i].Name(), l, err)
				}
				return nil
			})
			if err != nil {
				return err
			}
			addSamples(samples)
		}
	}
	return nil
}

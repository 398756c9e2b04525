package main

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// The kinds of rows in the table.
const (
	latencyKind  = "latency"
	failoverKind = "failover"
)

const (
	// stepTimeout limits a start, a failover with its restart, or one lock.
	stepTimeout = time.Minute
	// settleTime is how long a healthy cluster runs before its leader is killed, so that a restarted server has all its connections.
	settleTime = 2 * time.Second
	// warmUpLocks is the number of locks that are not timed. Conch's client moves to the leader during these locks.
	warmUpLocks = 3
)

// measureLayout starts a cluster, and measures its locks. With three distant sites it also measures failovers.
func measureLayout(ctx context.Context, s system.Placeable, l layout, dir string, o options) ([]table.Sample, error) {
	d, err := deploy(ctx, s, l, dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	samples, err := d.measureLocks(ctx, o.locks)
	if err != nil || l.tieBreaker {
		return samples, err
	}
	failovers, err := d.measureFailovers(ctx, o.failovers)
	return append(samples, failovers...), err
}

// measureLocks times uncontended locks from each site. A tie-breaker first loses its leadership.
func (d *deployment) measureLocks(ctx context.Context, count int) (samples []table.Sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(count)*stepTimeout)
	defer cancel()
	leader, term, err := d.leaderAndTerm(ctx)
	for err == nil && d.layout.tieBreaker && leader == tieBreakerSite {
		_, _, err = d.failOver(ctx, 1)
		if err == nil {
			leader, term, err = d.leaderAndTerm(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	sites := []int{leader, (leader + 1) % siteCount, (leader + 2) % siteCount}
	names := []string{"the leader's site", "the second site", "the third site"}
	if d.layout.tieBreaker {
		sites, names = []int{leader, 1 - leader, tieBreakerSite}, []string{names[0], "the other near site", "the tie-breaker's site"}
	}
	for i, site := range sites {
		err := d.withClientAt(ctx, site, func(c system.Client) error {
			for n := range warmUpLocks + count {
				began := time.Now()
				unlock, err := c.Lock(ctx, "sites")
				if err != nil {
					return err
				}
				if n >= warmUpLocks {
					samples = append(samples, d.sample(latencyKind, "acquire from "+names[i], "ms", toMillis(time.Since(began))))
				}
				if err := unlock(ctx); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("lock from %s: %w", names[i], err)
		}
	}
	_, termAfter, err := d.leaderAndTerm(ctx)
	if err == nil && termAfter != term {
		err = fmt.Errorf("an election raised the term from %d to %d while locks were timed", term, termAfter)
	}
	return samples, err
}

// measureFailovers kills the leader repeatedly. The client is at each of the two surviving sites in turn.
func (d *deployment) measureFailovers(ctx context.Context, count int) (samples []table.Sample, err error) {
	withOneTerm := 0
	for i := range count {
		took, terms, err := d.failOver(ctx, 1+i%2)
		if err != nil {
			return nil, fmt.Errorf("failover %d: %w", i+1, err)
		}
		termCount := d.sample(failoverKind, "terms per failover", "", float64(terms))
		termCount.Row.EachRound = true
		samples = append(samples, d.sample(failoverKind, "SIGKILL of the leader, to the first write", "ms", toMillis(took)), termCount)
		if terms == 1 {
			withOneTerm++
		}
	}
	share := d.sample(failoverKind, "failovers that took one term", "", float64(withOneTerm))
	share.Row.Better, share.Text = table.More, fmt.Sprintf("%d of %d", withOneTerm, count)
	return append(samples, share), nil
}

// failOver kills the leader, and restarts it after the failover. The client is clientOffset sites after the leader's site. failOver
// returns the time until the client's first new write was acknowledged, and how far the term has risen.
func (d *deployment) failOver(ctx context.Context, clientOffset int) (took time.Duration, terms uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	time.Sleep(settleTime)
	leader, before, err := d.leaderAndTerm(ctx)
	if err != nil {
		return 0, 0, err
	}
	err = d.withClientAt(ctx, (leader+clientOffset)%siteCount, func(c system.Client) (err error) {
		store := c.(system.KV)
		if err := store.Put(ctx, "sites", []byte("before")); err != nil {
			return err
		}
		began := time.Now()
		d.Servers()[leader].Kill()
		took, err = load.TimeFirstWrite(ctx, began, []system.KV{store})
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	_, after, err := d.leaderAndTerm(ctx)
	if err != nil {
		return 0, 0, err
	}
	return took, after - before, d.Restart(ctx, leader)
}

func (d *deployment) sample(kind, measure, unit string, value float64) table.Sample {
	return table.Sample{Row: table.Row{Kind: kind, Work: d.layout.String(), Measure: measure, Unit: unit, Better: table.Less}, Value: value}
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

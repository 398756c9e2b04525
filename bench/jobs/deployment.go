//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// stepTimeout limits the start of a deployment, and the measurements of one reader.
const stepTimeout = 5 * time.Minute

// deployment is one node without TLS, whose jobs are healthy and have full records.
type deployment struct {
	jobs   int
	binary string

	dir     string
	cluster *cluster.Cluster
	node    *cluster.Node
}

func (d *deployment) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	d.dir, err = os.MkdirTemp("", "conch-jobs-")
	if err != nil {
		return err
	}
	d.cluster, err = cluster.New(cluster.Config{Binary: d.binary, Dir: d.dir, Nodes: 1})
	if err != nil {
		return err
	}
	d.node = d.cluster.Nodes()[0]
	if err := d.cluster.Start(ctx); err != nil {
		return err
	}
	return d.writeRecords(ctx)
}

func (d *deployment) close() {
	if d.cluster != nil {
		d.cluster.Close()
	}
	os.RemoveAll(d.dir)
}

func (d *deployment) writeRecords(ctx context.Context) error {
	record, err := encodeFullRecord(time.Now().UTC())
	if err != nil {
		return err
	}
	client, err := d.cluster.Dial(ctx, sdk.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	for i := range d.jobs {
		if err := cluster.Put(ctx, client, fmt.Sprint(jobrecord.KeyPrefix, jobNamePrefix, i), record); err != nil {
			return err
		}
	}
	return nil
}

// jobNamePrefix is followed by the number of a job.
const jobNamePrefix = "shop/job"

// encodeFullRecord returns the record of a daily job that has just succeeded for the 50th time.
func encodeFullRecord(now time.Time) ([]byte, error) {
	schedule, err := jobrecord.ParseCron(now.Format("4 15 * * *"), time.UTC)
	if err != nil {
		return nil, err
	}
	var r jobrecord.Record
	for i := range jobrecord.MaxRuns {
		called := now.AddDate(0, 0, i+1-jobrecord.MaxRuns)
		run, _ := r.Next(schedule, called, false)
		run.At(called, jobrecord.Clock{Now: called.Truncate(time.Millisecond)})
		run.Token, run.Host, run.User = uint64(i+1), "web-1.example.com", "deploy"
		r.Put(schedule, run)
		jobrecord.EndRun(&r, run, 25*time.Millisecond, new(0))
	}
	return r.Encode()
}

// cost is the cost of one complete read. cpu covers the node and the command.
type cost struct{ elapsed, cpu time.Duration }

// String returns two cells of a Markdown table.
func (c cost) String() string {
	return fmt.Sprintf("%.2f | %.2f", c.elapsed.Seconds(), c.cpu.Seconds())
}

// measureTwice restarts the node first. For the node's summaries of the jobs, a restart is the same as a change of all records.
func (d *deployment) measureTwice(ctx context.Context, r reader) (first, second cost, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := errors.Join(d.cluster.KillAll(), d.cluster.Start(ctx)); err != nil {
		return first, second, err
	}
	first, err = d.measure(ctx, r)
	if err == nil {
		second, err = d.measure(ctx, r)
	}
	return first, second, err
}

func (d *deployment) measure(ctx context.Context, r reader) (cost, error) {
	before, err := process.Of(d.node.Pid())
	if err != nil {
		return cost{}, err
	}
	began := time.Now()
	commandCPU, err := r.read(d, ctx)
	if err != nil {
		return cost{}, err
	}
	after, err := process.Of(d.node.Pid())
	return cost{time.Since(began), commandCPU + after.CPU - before.CPU}, err
}

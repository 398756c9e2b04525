package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/conch-lock/conch/sdk"
	conchcron "github.com/conch-lock/conch/sdk/gocron"
)

// jobName is the name of the job, and also of the job's election or lock.
const jobName = "cronleader"

// stopTimeout limits how long a worker takes to shut down.
const stopTimeout = 5 * time.Second

// worker is one process that runs the schedule.
type worker struct {
	settings
	name string
	out  io.Writer

	db *sql.DB
}

// run runs the schedule until ctx ends.
func (w *worker) run(ctx context.Context) (err error) {
	w.db, err = openDatabase(ctx, w.settings.db)
	if err != nil {
		return err
	}
	defer w.db.Close()
	option, task, leave, err := w.setUpCoordination(ctx)
	if err != nil {
		return err
	}
	scheduler, err := gocron.NewScheduler(option...)
	if err != nil {
		return err
	}
	_, err = scheduler.NewJob(
		gocron.DurationJob(w.every), gocron.NewTask(task), gocron.WithName(jobName),
		// Align the ticks to multiples of the interval, so that all workers have the same due times.
		gocron.WithStartAt(gocron.WithStartDateTime(time.Now().Truncate(w.every).Add(2*w.every))),
	)
	if err != nil {
		return err
	}
	scheduler.Start()
	w.logf("is ready")
	<-ctx.Done()

	// Stop the scheduler first, which cancels a running job and waits for it. Only then may another worker take over.
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	err = errors.Join(scheduler.Shutdown(), leave(stop))
	w.logf("stopped")
	return err
}

// setUpCoordination sets up the coordination that --by selects. It returns the scheduler's options, the job, and a function to call at
// shutdown.
func (w *worker) setUpCoordination(ctx context.Context) (
	options []gocron.SchedulerOption, task, leave func(context.Context) error, err error,
) {
	if w.by == byNothing {
		return nil, func(ctx context.Context) error {
			return w.runTick(ctx, conchcron.Run{Due: time.Now().Round(w.every)}) // each worker uses its own clock
		}, func(context.Context) error { return nil }, nil
	}
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return nil, nil, nil, err
	}
	cfg.Name, cfg.SessionTTL = "cronleader "+w.name, w.ttl
	cfg.ConnectOnFirstUse = true // start even while the cluster is down
	if len(w.endpoints) > 0 {
		cfg.Endpoints = w.endpoints
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return nil, nil, nil, err
	}
	if w.by == byLocker {
		l, err := conchcron.NewLocker(client, conchcron.LockerConfig{
			Every: w.every, TTL: w.ttl, Labels: map[string]string{"worker": w.name},
		})
		if err != nil {
			return nil, nil, nil, errors.Join(err, client.Close())
		}
		return []gocron.SchedulerOption{gocron.WithDistributedLocker(l)}, l.Task(jobName, w.runTick),
			func(ctx context.Context) error { return errors.Join(l.Close(ctx), client.Close()) }, nil
	}
	e, err := conchcron.NewElector(client, conchcron.ElectorConfig{
		Election: jobName, Every: w.every, Options: []sdk.CampaignOption{sdk.WithValue([]byte(w.name))},
	})
	if err != nil {
		return nil, nil, nil, errors.Join(err, client.Close())
	}
	return []gocron.SchedulerOption{gocron.WithDistributedElector(e)}, e.Task(jobName, w.runTick),
		func(ctx context.Context) error { return errors.Join(e.Close(ctx), client.Close()) }, nil
}

// runTick is the scheduled job.
func (w *worker) runTick(ctx context.Context, run conchcron.Run) error {
	r := tickRun{due: run.Due, ran: time.Now(), worker: w.name, token: run.Token}
	if err := recordRun(ctx, w.db, r); err != nil {
		w.logf("did not run the tick of %s: %v", formatTick(r.due), err)
		return err
	}
	w.logf("ran the tick of %s, token %d", formatTick(r.due), run.Token)
	return nil
}

func (w *worker) logf(format string, args ...any) {
	fmt.Fprintf(w.out, w.name+" "+format+"\n", args...)
}

// Shards is one worker in a pool. A shard's jobs must run in order, so only one worker at a time may own a shard. Each worker
// locks any free shard that has jobs.
//
// A job is the key queue/SHARD/NUMBER. Running the job adds its value to the key book/SHARD.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// maxJobsPerLock is how many jobs a worker runs before it releases its shard and checks again which shards have jobs.
const maxJobsPerLock = 3

type worker struct {
	client *sdk.Client
	name   string
	shards int
	pace   time.Duration
}

func main() {
	var w worker
	flag.StringVar(&w.name, "name", fmt.Sprint("pid-", os.Getpid()), "`name` of this worker")
	flag.IntVar(&w.shards, "shards", 4, "number of shards, from 1 to 64")
	flag.DurationVar(&w.pace, "pace", 100*time.Millisecond, "duration of each job")
	ttl := flag.Duration("ttl", 10*time.Second, "session TTL: how long a crashed worker keeps its shard")
	drain := flag.Bool("drain", false, "exit when there are no jobs, instead of waiting for more")
	flag.Parse()
	log.SetFlags(0)
	if w.shards < 1 || w.shards > 64 {
		log.Fatalf("--shards must be between 1 and 64, not %d", w.shards)
	}
	endpoints := os.Getenv("CONCH_ENDPOINTS")
	if endpoints == "" {
		endpoints = "127.0.0.1:7654"
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	w.client, err = sdk.Dial(ctx, sdk.Config{Endpoints: strings.Split(endpoints, ","), Name: w.name, SessionTTL: *ttl})
	if err != nil {
		log.Fatal(err)
	}
	defer w.client.Close() // closing the client releases its shard immediately
	w.run(ctx, *drain)
}

// run locks and processes one shard after another until ctx ends.
func (w *worker) run(ctx context.Context, drain bool) {
	for ctx.Err() == nil {
		busy, err := w.shardsWithJobs(ctx)
		switch {
		case err != nil:
		case len(busy) > 0:
			// The worker waits for all these locks at once, and acquires the first lock that becomes free.
			err = w.client.Do(ctx, busy[0], w.processShard, sdk.Or(busy[1:]...))
			if err == nil {
				continue
			}
		case drain:
			return
		}
		if err != nil && ctx.Err() == nil {
			log.Printf("%s: %v", w.name, err) // for example, a lost lock or no leader; the loop retries
		}
		sleep(ctx, time.Second)
	}
}

// shardsWithJobs returns the lock names of the shards that have jobs.
func (w *worker) shardsWithJobs(ctx context.Context) (locks []string, err error) {
	for shard := range w.shards {
		jobs, err := w.client.Range(ctx, sdk.Prefix(fmt.Sprintf("queue/%d/", shard)), sdk.Limit(1), sdk.KeysOnly())
		if err != nil {
			return nil, err
		}
		if len(jobs.KVs) > 0 {
			locks = append(locks, fmt.Sprint("shard/", shard))
		}
	}
	return locks, nil
}

// processShard runs the next jobs of the shard that the worker has locked.
func (w *worker) processShard(ctx context.Context, token sdk.Token) error {
	lock, _ := sdk.HeldLock(ctx)
	shard := strings.TrimPrefix(lock.Name(), "shard/")
	jobs, err := w.client.Range(ctx, sdk.Prefix("queue/"+shard+"/"), sdk.Limit(maxJobsPerLock))
	if err != nil {
		return err
	}
	for _, job := range jobs.KVs {
		fmt.Printf("%s begins %s with token %d\n", w.name, job.Key, token)
		results, err := w.client.Get(ctx, "book/"+shard)
		if err != nil && !errors.Is(err, sdk.ErrNotFound) {
			return err
		}
		sleep(ctx, w.pace) // your work goes here

		// One transaction stores the result and deletes the job, and succeeds only while the token holds the lock. Each job
		// therefore counts exactly once, even if its worker dies or is paused.
		done, err := w.client.Txn(ctx, sdk.Txn{
			If:   []sdk.Compare{sdk.LockHeld(lock.Name(), token), sdk.ModRevisionIs("book/"+shard, sdk.Equal, results.ModRevision)},
			Then: []sdk.Op{sdk.PutOp("book/"+shard, append(results.Value, job.Value...)), sdk.DeleteOp(sdk.One(job.Key), false)},
		})
		if err != nil {
			return err
		}
		if !done.Succeeded {
			return fmt.Errorf("result of %s discarded: another worker now owns shard %s", job.Key, shard)
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

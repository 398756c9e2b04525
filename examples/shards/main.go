// Shards is one worker in a pool. A shard's jobs must run in order, so only one worker at a time may own a shard. The workers divide
// the shards evenly among themselves.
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
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
)

type worker struct {
	client *sdk.Client
	pace   time.Duration
}

func main() {
	var w worker
	name := flag.String("name", fmt.Sprint("pid-", os.Getpid()), "`name` of this worker")
	count := flag.Int("shards", 4, "number of shards, from 1 to 1024")
	ttl := flag.Duration("ttl", sdk.DefaultTTL, "session TTL: how long a crashed worker keeps its shards")
	flag.DurationVar(&w.pace, "pace", 100*time.Millisecond, "duration of each job")
	flag.Parse()
	log.SetFlags(0)
	log.SetPrefix(*name + " ")
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	cfg.Name = *name
	cfg.ConnectOnFirstUse = true // start even while the cluster is down
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	w.client, err = sdk.Dial(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer w.client.Close()
	err = shards.Lead(ctx, w.client, "pool", *count, w.consume, shards.WithValue([]byte(*name)), shards.WithTTL(*ttl))
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// consume runs the jobs of one shard in order, until the shard moves to another worker.
func (w *worker) consume(ctx context.Context, shard int, token sdk.Token) error {
	// Writing the token first makes all later transactions of the previous owner fail.
	if err := w.advanceFence(ctx, shard, token); err != nil {
		return err
	}
	for ctx.Err() == nil {
		jobs, err := w.client.Range(ctx, sdk.Prefix(fmt.Sprintf("queue/%d/", shard)), sdk.Limit(1))
		if err != nil {
			return err
		}
		if len(jobs.KVs) == 0 {
			sleep(ctx, w.pace)
		} else if err := w.runJob(ctx, shard, token, jobs.KVs[0]); err != nil {
			return err
		}
	}
	return nil
}

// fenceOf returns the key with the highest token of a shard, and the value for a token. The values sort in the order of the tokens.
func fenceOf(shard int, token sdk.Token) (key string, value []byte) {
	return fmt.Sprint("fence/", shard), fmt.Appendf(nil, "%020d", uint64(token))
}

// advanceFence stores the token, unless a later owner has stored a higher one.
func (w *worker) advanceFence(ctx context.Context, shard int, token sdk.Token) error {
	key, value := fenceOf(shard, token)
	_, err := w.client.Txn(ctx, sdk.Txn{If: []sdk.Compare{sdk.ValueIs(key, sdk.Greater, value)}, Else: []sdk.Op{sdk.PutOp(key, value)}})
	return err
}

// runJob runs one job and stores its result.
func (w *worker) runJob(ctx context.Context, shard int, token sdk.Token, job sdk.KeyValue) error {
	book := fmt.Sprint("book/", shard)
	results, err := w.client.Get(ctx, book)
	if err != nil && !errors.Is(err, sdk.ErrNotFound) {
		return err
	}
	sleep(ctx, w.pace) // your work goes here
	if ctx.Err() != nil {
		return nil // The next owner runs the job again.
	}

	// One transaction stores the result and deletes the job, and succeeds only with the newest token. Each job therefore counts exactly
	// once, even if its worker dies or is paused.
	fence, value := fenceOf(shard, token)
	done, err := w.client.Txn(ctx, sdk.Txn{
		If:   []sdk.Compare{sdk.ValueIs(fence, sdk.Equal, value)},
		Then: []sdk.Op{sdk.PutOp(book, append(results.Value, job.Value...)), sdk.DeleteOp(sdk.One(job.Key), false)},
	})
	if err == nil && !done.Succeeded {
		return fmt.Errorf("result of %s discarded: another worker now owns shard %d", job.Key, shard)
	}
	return err
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// Worker is a user's Go service with default settings. With the argument work or check, it is instead the command or the health check
// that conch runs. resource_test.go describes the protocol of the resource. The workers of all languages read these variables:
//
//	WORK_NAME       the job or election
//	WORK_RESOURCE   the address of the resource
//	WORK_MACHINE    the number of this machine
//	WORK_PERIOD     the job's period in seconds, or 0 to lead an election
//	WORK_ATTEMPTS   the job's attempts in each period
//	WORK_GUARD      if set, guard against hangs: a job with this time limit in seconds, and a leader with a health check
//	WORK_DATABASE   if set, each unit of work first inserts a row into this database (only in Go)
//
// A worker prints only the errors that its library returns.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/sdk"
	conchcron "github.com/conch-lock/conch/sdk/gocron"
)

func main() {
	if len(os.Args) > 1 {
		// The command prints nothing, because it shares a log that may be blocked.
		if useResource(context.Background(), os.Args[1]) != nil {
			os.Exit(1)
		}
		return
	}
	name := os.Getenv("WORK_NAME")
	log.Fatalf("%s: %v", name, serve(context.Background(), name))
}

func serve(ctx context.Context, name string) error {
	period, err := time.ParseDuration(os.Getenv("WORK_PERIOD") + "s")
	if err != nil {
		return err
	}
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return err
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	if period > 0 {
		return schedule(client, name, period)
	}
	var options []sdk.CampaignOption
	if os.Getenv("WORK_GUARD") != "" {
		check := func(ctx context.Context) error { return useResource(ctx, "check") }
		options = append(options, sdk.WithHealthCheck(sdk.HealthCheck{Check: check}))
	}
	return client.Lead(ctx, name, func(ctx context.Context, _ sdk.Token) error { return useResource(ctx, "work") }, options...)
}

func schedule(client *sdk.Client, name string, period time.Duration) error {
	locker, err := conchcron.NewLocker(client, conchcron.LockerConfig{Every: period})
	if err != nil {
		return err
	}
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		return err
	}
	task := locker.Task(name, func(ctx context.Context, _ conchcron.Run) error { return useResource(ctx, "work") })
	dueTimes := gocron.CronJob(fmt.Sprintf("*/%.0f * * * * *", period.Seconds()), true)
	if _, err := scheduler.NewJob(dueTimes, gocron.NewTask(task), gocron.WithName(name)); err != nil {
		return err
	}
	scheduler.Start()
	select {}
}

func useResource(ctx context.Context, verb string) error {
	conn, err := net.Dial("tcp", os.Getenv("WORK_RESOURCE"))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var database *pgconn.PgConn
	if url := os.Getenv("WORK_DATABASE"); url != "" {
		database, err = pgconn.Connect(ctx, url)
		if err != nil {
			return err
		}
		defer database.Close(ctx)
	}
	responses := bufio.NewScanner(conn)
	for {
		if database != nil {
			if err := database.Exec(ctx, "INSERT INTO units VALUES (now())").Close(); err != nil {
				return err
			}
		}
		fmt.Fprintln(conn, verb, os.Getenv("WORK_MACHINE"), cmp.Or(os.Getenv("CONCH_SHARD"), "0"))
		if !responses.Scan() || (responses.Text() == "hang" && !responses.Scan()) {
			return cmp.Or(ctx.Err(), net.ErrClosed)
		}
		if responses.Text() == "done" {
			return nil
		}
		if responses.Text() != "more" {
			return errors.New(responses.Text())
		}
		if err := os.WriteFile("alive", nil, 0o600); err != nil { // for --watch-file
			return err
		}
	}
}

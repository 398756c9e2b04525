package cli

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// onceOptions holds the arguments and flags of conch once.
type onceOptions struct {
	runOptions
	run.Job
	periodStart string
}

func onceCommand() *cobra.Command {
	r := &onceOptions{}
	c := &cobra.Command{
		Use:   "once NAME --every DURATION [flags] -- CMD ARG…",
		Short: "Run a command once per period across many machines (distributed cron)",
		Long: `Put the same line in the crontab of every machine:

  30 2 * * *   conch once backup --every 24h --at 02:30 --quiet -- ./backup.sh

In each period, exactly one call for NAME runs CMD, even if the machines' clocks differ by a minute.
All other calls in the period exit immediately with code 0 (see -E). If the previous period's command
is still running, a new call waits for it for up to one period.

Use the same --every and --at on all machines. Periods of up to one hour are aligned to --at in UTC:
with --every 1h --at 00:15, each period starts at a quarter past the hour. Longer periods use the
caller's local time: days start at --at, and weeks start on Monday at --at. Daylight saving time
neither skips nor repeats a day. Set the same TZ (such as TZ=Europe/Rome) on all machines. If the
machines have different time zones, a daily job can have one extra run per week.

By default, a run that fails or crashes is not repeated in the same period. With --retry, CMD is
restarted on any calling machine until it exits with code 0 or the period ends. Calls with --retry
wait while another machine runs CMD, so that they can take over if it fails. The delay between retries
grows to at most 5 minutes. --retry may repeat a successful run if the machine loses its connection
before it records the success.

CMD runs under the lock NAME, with the same signal handling and environment variables as in
conch lock. CONCH_PERIOD contains the start time of the period.

If this machine's clock differs from the cluster's by more than 2 minutes, and the two clocks
therefore disagree about the current period, conch reports the clock skew and exits with code 71
instead of 0.

The key once/NAME stores a job's history. A job may have the same name as a subcommand: conch once
pause --every 1h -- CMD runs the job named pause.`,
		Example: `  conch once backup --every 24h --at 02:30 --quiet -- ./backup.sh || echo "backup: exit code $?"
  conch once report --every 1h --retry -- ./report.sh   # retry until it succeeds
  conch once ls`,
		Args: checkNameAndCommand,
		RunE: runWithApp(r.run),
	}
	f := c.Flags()
	f.DurationVar(&r.Schedule.Every, "every", 0, "length of the period, from 1s to 366d")
	f.StringVar(&r.periodStart, "at", "00:00", "time of day `HH:MM` at which a period starts; periods shorter than a day are aligned to this time")
	f.BoolVar(&r.Retry, "retry", false, "rerun CMD until it succeeds or the period ends")
	r.addLockFlags(c)
	f.IntVarP(&r.SkippedExitCode, "conflict-exit-code", "E", exitSuccess, "exit with code `N` if the job already ran in this period, or is paused")
	c.AddCommand(onceStatus(), onceLs(), onceRun(), oncePause(), onceResume(), onceRm())
	return c
}

func (r *onceOptions) addLockFlags(c *cobra.Command) {
	c.Flags().DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "session TTL: how long the lock stays held without contact to the cluster")
	r.addFlags(c, "lock")
}

func (r *onceOptions) run(ctx context.Context, a *App, args []string) error {
	r.Name, r.Cmd = args[0], args[1:]
	r.Description = "lock " + args[0]
	if err := r.check(); err != nil {
		return err
	}
	tz, _ := a.Getenv("TZ")
	if err := r.setZone(a.Zone, tz); err != nil {
		return err
	}
	return run.Once(ctx, a.program(), r.Request, r.Job)
}

func onceRun() *cobra.Command {
	r := &onceOptions{Job: run.Job{Manual: true}, periodStart: "00:00"}
	c := &cobra.Command{
		Use: "run NAME [flags] -- CMD ARG…", Short: "Run a job now, even if it already ran in this period",
		Long: `Use this command to repeat a failed run or make up for a missed run. If the job has not run in this
period yet, the manual run replaces the scheduled run. The next period is not affected. If the job is
currently running, the command waits for that run to finish.`,
		Example: "  conch once run backup -- ./backup.sh",
		Args:    checkNameAndCommand,
		RunE:    runWithApp(r.run),
	}
	r.addLockFlags(c)
	return c
}

func isEveryFlag(arg string) bool { return arg == "--every" || strings.HasPrefix(arg, "--every=") }

// resolveOnceJobName makes the word after "once" a job name if --every is given, even if the word is also a subcommand. It
// rejects a subcommand that has both a job name and --every, as when "run" is inserted into a crontab line.
func resolveOnceJobName(root *cobra.Command, args []string) (*cobra.Command, error) {
	dash := slices.Index(args, "--")
	if dash >= 0 {
		args = args[:dash]
	}
	if !slices.ContainsFunc(args, isEveryFlag) {
		return root, nil
	}
	cmd, rest, err := root.Find(args)
	if err != nil || !cmd.HasParent() || cmd.Parent().Name() != "once" {
		return root, nil
	}
	job := cmd.Parent()
	if words := positionalIndexes(job, rest); len(words) > 0 && (dash >= 0 || words[0] < slices.IndexFunc(rest, isEveryFlag)) {
		switch {
		case cmd.Name() == "run":
			return cmd, usageErrorf("%s uses the schedule of the job's last run: remove --every, --at, --retry and -E", cmd.CommandPath())
		case dash < 0:
			return cmd, usageErrorf("%s takes no schedule and no command: remove --every", cmd.CommandPath())
		}
		return cmd, usageErrorf("%s takes no schedule and no command: remove --every and everything from --", cmd.CommandPath())
	}
	job.RemoveCommand(job.Commands()...)
	return root, nil
}

// check validates the arguments and flags without contacting the cluster.
func (r *onceOptions) check() error {
	switch {
	case len(r.Cmd) == 0 && r.Manual:
		return usageErrorf("missing command: put it after --, as in conch once run NAME -- CMD")
	case len(r.Cmd) == 0:
		return usageErrorf("missing command: put it after --, as in conch once NAME --every 24h -- CMD")
	case r.Manual:
		r.Schedule.Every = once.MaxEvery // a placeholder until the job's record provides the period
	case r.Schedule.Every == 0:
		return usageErrorf("--every is required: the length of the period, such as 24h for a nightly job")
	}
	at, err := time.Parse("15:04", config.TrimQuotes(r.periodStart))
	if err != nil {
		return usageErrorf("--at must be a time of day such as 02:30, got %s", quote(r.periodStart))
	}
	r.Schedule.At = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	if err := r.Schedule.Check(); err != nil {
		return usageErrorf("invalid --every: %v", err)
	}
	if r.SkippedExitCode < 0 || r.SkippedExitCode > 255 {
		return usageErrorf("-E must be between 0 and 255, got %d", r.SkippedExitCode)
	}
	r.ConflictExitCode = exitNotAcquired
	if err := checkName("NAME", r.Name); err != nil {
		return err
	}
	if err := r.runOptions.check(); err != nil {
		return err
	}
	if r.Labels[run.CallLabel] == "" && len(r.Labels) < bounds.Labels {
		r.Labels[run.CallLabel] = r.Schedule.Every.String()
	}
	return nil
}

// setZone sets the time zone of the schedule. It rejects an unknown TZ, because Go would fall back to UTC, and days would start
// at different times than on other machines.
func (r *onceOptions) setZone(zone *time.Location, tz string) error {
	r.Schedule.Zone = zone
	switch strings.TrimPrefix(tz, ":") {
	case "", "UTC", "UTC0":
		return nil
	}
	if r.Schedule.Every <= time.Hour || zone.String() != "UTC" {
		return nil
	}
	return usageErrorf("unknown time zone TZ=%s: use a name such as Europe/Rome", tz)
}

func onceStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status NAME", Short: "Show the recent runs and missed periods of a job",
		Example: "  conch once status backup\n  conch once status backup -o json | jq '.runs[-1].exit'",
		Args:    nameAndArgs(),
		RunE: runWithApp(func(ctx context.Context, a *App, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				found, err := c.Range(ctx, sdk.One(once.Key(args[0])), sdk.WithClock())
				if err != nil {
					return err
				}
				j := report.Job{Name: args[0]}
				if len(found.KVs) > 0 {
					j, err = loadJob(ctx, a, c, found.KVs[0], run.ClockOf(found))
				}
				if err != nil {
					return err
				}
				return a.stdoutPrinter().Job(j)
			})
		}),
	}
}

func onceLs() *cobra.Command {
	check := false
	c := &cobra.Command{
		Use: "ls [PREFIX]", Short: "List jobs with their last run, next period, failures and missed periods",
		Long: `Lists the jobs run by conch once or by the Go package sdk/gocron. FAILED counts runs that failed or
lost their lock, and MISSED counts periods without a run. FAILED and MISSED cover the last 50 periods.

--check is for monitoring. The check lists each job whose last run failed or lost its lock, or that
has missed a period since its last run. Earlier failures do not count. --check lists a paused job only
if its last run failed.`,
		Example: "  conch once ls\n  conch once ls --check >/dev/null || echo \"a job needs attention\"\n  conch once ls -o json | jq -r '.jobs[] | select(.missed > 0).name'",
		Args:    rangeArgs(0, "PREFIX"),
		RunE: runWithApp(func(ctx context.Context, a *App, args []string) error {
			var problems []string
			err := a.withClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				return a.stdoutPrinter().Jobs(jobPages(ctx, a, c, strings.Join(args, ""), func(j report.Job) {
					if problem := j.Problem(); check && problem != "" {
						problems = append(problems, "job "+report.Escape(j.Name)+" "+problem)
					}
				}))
			})
			if err != nil || len(problems) == 0 {
				return err
			}
			if !a.stdoutPrinter().JSON { // The JSON form of a job includes its problem.
				for _, problem := range problems {
					a.notify("%s", problem)
				}
			}
			return exitWith(exitFailed, nil)
		}),
	}
	c.Flags().BoolVar(&check, "check", false, "exit with code 1 if a job's last run failed, or a job has missed a period since its last run")
	return c
}

// jobPages reads the jobs whose names start with prefix, and calls visit with each job. It skips keys
// that do not contain a job record.
func jobPages(ctx context.Context, a *App, c *sdk.Client, prefix string, visit func(report.Job)) iter.Seq2[[]report.Job, error] {
	return func(yield func([]report.Job, error) bool) {
		for page, err := range c.RangePages(ctx, sdk.Prefix(once.Key(prefix)), sdk.WithClock()) {
			var list []report.Job
			for _, kv := range page.KVs {
				if _, no := once.Parse(kv.Value); no != nil {
					continue
				}
				var j report.Job
				if j, err = loadJob(ctx, a, c, kv, run.ClockOf(page)); err != nil {
					break
				}
				visit(j)
				list = append(list, j)
			}
			if !yield(list, err) || err != nil {
				return
			}
		}
	}
}

// loadJob parses the record of a job, and checks whether the job's last run still holds its lock.
func loadJob(ctx context.Context, a *App, c *sdk.Client, kv sdk.KeyValue, clock once.Clock) (report.Job, error) {
	j := report.Job{Name: strings.TrimPrefix(kv.Key, once.Key("")), Now: clock.Now}
	if j.Now.IsZero() {
		j.Now = a.Now()
	}
	r, err := run.ParseRecord(kv)
	if err != nil {
		return j, err
	}
	r.Correct(a.Zone, clock)
	j.Record = r
	if last := r.Last(); last != nil && last.Ended == nil && last.Token != 0 {
		check, err := c.CheckToken(ctx, cmp.Or(last.Under, j.Name), sdk.Token(last.Token))
		if j.Running = check.Current; err != nil || j.Running {
			return j, err
		}
		// The run may have ended after its record was read. Only an unchanged record means that the run was lost.
		latest, err := c.Range(ctx, sdk.One(kv.Key))
		j.Running = len(latest.KVs) > 0 && latest.KVs[0].ModRevision != kv.ModRevision
		return j, err
	}
	return j, nil
}

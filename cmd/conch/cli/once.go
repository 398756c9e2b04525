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

// onceRequest is what conch once was asked for.
type onceRequest struct {
	request
	run.Job
	at string
}

func onceCommand() *cobra.Command {
	r := &onceRequest{}
	c := &cobra.Command{
		Use:   "once NAME --every DURATION [flags] -- CMD ARG…",
		Short: "Run a command once in each period, on one of many machines",
		Long: `Once is for the crontab that many machines have in common:

  30 2 * * *   conch once backup --every 24h --at 02:30 --quiet -- ./backup.sh

Of all calls for NAME in one period, one runs CMD, also when the machines' clocks differ by a
minute. The others end at once, with status 0 unless -E says otherwise. When the command of
the last period still runs, they wait until it has ended, for a period at most.

Periods of up to an hour are counted from --at in UTC: with --every 1h --at 00:15 they begin
at a quarter past the hour there. A longer one begins by the wall clock of the calling machine:
a day at --at, a week on Monday at that time. Summer time neither leaves a day out nor begins
one twice. Give all machines the same --every and --at.
Machines in different time zones start no more than one run for each length of a period; the
variable TZ, as in TZ=Europe/Rome, gives them the same days.

A run counts from its start: when CMD fails or its machine dies, the period has had its run.
With --retry CMD is started again, here or on another machine that has called, until it has
ended with status 0 or the period is over. Calls then wait for the one that runs, and the
pauses grow to 5 minutes. A run that ended while its machine lost the cluster may be repeated.

CMD runs while conch holds the lock NAME, and ends as under conch lock, with the same
variables in its environment. CONCH_PERIOD is when the period began.

conch once ls shows all jobs, and conch once status NAME the runs of the last periods, and those
without one. conch once run NAME -- CMD is one more run on purpose. With --every the word after
once is always the name of a job, also ls, run and status.`,
		Example: `  conch once backup --every 24h --at 02:30 --quiet -- ./backup.sh || echo "backup: status $?"
  conch once report --every 1h --retry -- ./report.sh   # until it has succeeded
  conch once ls`,
		Args: nameAndCommand,
		RunE: action(r.run),
	}
	f := c.Flags()
	f.DurationVar(&r.Schedule.Every, "every", 0, "length of a period, 1s to 366d")
	f.StringVar(&r.at, "at", "00:00", "when a day begins, as `HH:MM`; shorter periods are counted from there")
	f.BoolVar(&r.Retry, "retry", false, "run CMD again until it has succeeded or the period is over")
	r.lockFlags(c)
	f.IntVarP(&r.Skipped, "conflict-exit-code", "E", exitDone, "exit status `N` when the period has its run")
	c.AddCommand(onceStatus(), onceLs(), onceRun())
	return c
}

func (r *onceRequest) lockFlags(c *cobra.Command) {
	c.Flags().DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "how long a machine keeps the lock without contact to the cell")
	r.flags(c, "lock")
}

func (r *onceRequest) run(ctx context.Context, a *App, args []string) error {
	r.Name, r.Cmd = args[0], args[1:]
	r.What = "lock " + args[0]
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
	r := &onceRequest{Job: run.Job{Extra: true}, at: "00:00"}
	c := &cobra.Command{
		Use: "run NAME [flags] -- CMD ARG…", Short: "Run a job once more on purpose",
		Long: `Run is for a job whose last run failed or is missing. CMD runs now, and counts for the period that
has begun: if that had no run, later calls start none. The next period has its own run. A run that is
under way ends first.`,
		Example: "  conch once run backup -- ./backup.sh",
		Args:    nameAndCommand,
		RunE:    action(r.run),
	}
	r.lockFlags(c)
	return c
}

// preferJob has the word after once be the name of a job where --every is given, also when it is
// that of a command below once. It refuses such a command with a name of its own, as when run is put into a line of a crontab.
func preferJob(root *cobra.Command, args []string) (*cobra.Command, error) {
	dash := slices.Index(args, "--")
	if dash >= 0 {
		args = args[:dash]
	}
	if !slices.ContainsFunc(args, func(arg string) bool { return arg == "--every" || strings.HasPrefix(arg, "--every=") }) {
		return root, nil
	}
	cmd, rest, err := root.Find(args)
	if err != nil || !cmd.HasParent() || cmd.Parent().Name() != "once" {
		return root, nil
	}
	job := cmd.Parent()
	if words := wordsOf(job, rest); len(words) > 0 && dash >= 0 {
		return cmd, usage("%s takes the periods from the job's last run: leave out --every, --at, --retry and -E", cmd.CommandPath())
	}
	job.RemoveCommand(job.Commands()...)
	return root, nil
}

// check refuses what can be seen to be wrong without a cluster.
func (r *onceRequest) check() error {
	switch {
	case len(r.Cmd) == 0 && r.Extra:
		return usage("there is no command: put it behind --, as in conch once run NAME -- CMD")
	case len(r.Cmd) == 0:
		return usage("there is no command: put it behind --, as in conch once NAME --every 24h -- CMD")
	case r.Extra:
		r.Schedule.Every = once.MaxEvery // until the record tells
	case r.Schedule.Every == 0:
		return usage("--every is missing: how long is a period? 24h for a nightly job")
	}
	at, err := time.Parse("15:04", config.Bare(r.at))
	if err != nil {
		return usage("--at %s: a time of day like 02:30 is allowed", quote(r.at))
	}
	r.Schedule.At = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	if err := r.Schedule.Check(); err != nil {
		return usage("--every: %v", err)
	}
	if r.Skipped < 0 || r.Skipped > 255 {
		return usage("-E %d: 0 to 255 are allowed", r.Skipped)
	}
	r.Conflict = exitNotAcquired
	if err := checkName("NAME", r.Name); err != nil {
		return err
	}
	if err := r.request.check(); err != nil {
		return err
	}
	if r.Labels[run.CallLabel] == "" && len(r.Labels) < bounds.Labels {
		r.Labels[run.CallLabel] = r.Schedule.Every.String()
	}
	return nil
}

// setZone sets the time zone in which days begin. It refuses a TZ that the system does not know:
// Go uses UTC then, and days would begin at other times than on other machines.
func (r *onceRequest) setZone(zone *time.Location, tz string) error {
	r.Schedule.Zone = zone
	switch strings.TrimPrefix(tz, ":") {
	case "", "UTC", "UTC0":
		return nil
	}
	if r.Schedule.Every <= time.Hour || zone.String() != "UTC" {
		return nil
	}
	return usage("TZ=%s: that time zone is not known here: a name like Europe/Rome is allowed", tz)
}

func onceStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status NAME", Short: "Show the runs of the last periods, and which had none",
		Example: "  conch once status backup\n  conch once status backup -o json | jq '.runs[-1].exit'",
		Args:    nameAnd(),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				found, err := c.Range(ctx, sdk.One(once.Key(args[0])), sdk.WithClock())
				if err != nil {
					return err
				}
				j := report.Job{Name: args[0]}
				if len(found.KVs) > 0 {
					j, err = jobOf(ctx, a, c, found.KVs[0], run.ClockOf(found))
				}
				if err != nil {
					return err
				}
				return a.results().Job(j)
			})
		}),
	}
}

func onceLs() *cobra.Command {
	return &cobra.Command{
		Use: "ls [PREFIX]", Short: "List the jobs: the last run, the next period, failures and misses",
		Long: `Ls lists the jobs of conch once and of sdk/gocron. FAILED and MISSED count the runs that failed or were
lost, and the periods without a run, of the last 50 periods.`,
		Example: "  conch once ls\n  conch once ls -o json | jq -r '.jobs[] | select(.missed > 0).name'",
		Args:    between(0, "PREFIX"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
				return a.results().Jobs(jobPages(ctx, a, c, strings.Join(args, "")))
			})
		}),
	}
}

// jobPages reads all jobs. A key that is no record was not written by conch, and is left out.
func jobPages(ctx context.Context, a *App, c *sdk.Client, prefix string) iter.Seq2[[]report.Job, error] {
	return func(yield func([]report.Job, error) bool) {
		for page, err := range c.RangePages(ctx, sdk.Prefix(once.Key(prefix)), sdk.WithClock()) {
			var list []report.Job
			for _, kv := range page.KVs {
				if _, no := once.Parse(kv.Value); no != nil {
					continue
				}
				var j report.Job
				if j, err = jobOf(ctx, a, c, kv, run.ClockOf(page)); err != nil {
					break
				}
				list = append(list, j)
			}
			if !yield(list, err) || err != nil {
				return
			}
		}
	}
}

// jobOf reads the record of a job, and asks whether its last run is under way.
func jobOf(ctx context.Context, a *App, c *sdk.Client, kv sdk.KeyValue, clock once.Clock) (report.Job, error) {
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
		j.Running = check.Current
		return j, err
	}
	return j, nil
}

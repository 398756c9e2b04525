package jobs

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// onceOptions holds the arguments and flags of conch once.
type onceOptions struct {
	runopts.Options
	run.Job
	scheduleFlags scheduleFlags
	isCronRun     bool   // the value of cronRunFlag
	mailTo        string // the value of cronMailFlag
	allowRun      bool   // the value of --allow-run, which only conch cron reads

	commandVariables []string // the value of cronVariablesFlag
	userName         string   // the value of cronUserFlag
}

// OnceCommand returns the command conch once.
func OnceCommand() *cobra.Command {
	c := (&onceOptions{}).command()
	c.AddCommand(onceRun())
	return c
}

// command returns conch once without its subcommands.
func (r *onceOptions) command() *cobra.Command {
	c := &cobra.Command{
		Use:         "once NAME --cron EXPRESSION [flags] -- CMD ARG…",
		Short:       "Run a command once per period across many machines (distributed cron)",
		Annotations: app.Traits{FirstArg: app.JobName, RunsProgram: true}.Annotations(),
		Long: `Put the same line in the crontab of every machine, or use conch cron.

In each period, exactly one call for NAME runs CMD, even if the machines' clocks differ by a minute.
All other calls in the period exit immediately with code 0 (see -E). If the previous period's command
is still running, a new call waits for it for up to one period.

With --cron, a period lasts from one due time to the next, and a call up to 2s early counts for the
coming period. The expression has five fields or is a macro such as @daily, as in Debian's cron. A
date must match either day field, or both if one starts with *. A time that daylight saving time skips
is due at the end of the gap, and a repeated time is due once, unless the minute or hour starts with *.
The time zone must be the one in which the caller is scheduled: Debian's cron always uses the machine's.

With --every, periods of up to one hour are aligned to --at in UTC: with --every 1h --at 00:15, each
period starts at a quarter past the hour. Longer periods use the time zone: days start at --at, and
weeks start on Monday at --at. Use the same schedule and time zone on all machines.

With --cron, the default --grace is half the shortest period, and at most 10m. With --every, it is 1h
if the period is over 1h and at most a week, and the last run started within 5m of its period's start.
Other jobs are reported only after a whole period without a run.

If the cluster is unavailable, a call waits for it until --grace has passed since the due time. With
--every and no --grace, it waits for half a period, and at most 10m. --timeout replaces that limit, and
never limits CMD: for that, use --at-most. If CMD ends during an outage, but before the lock is lost,
the call waits for the cluster once more, for up to --grace, and records the result.

By default, a run that fails or crashes is not repeated in the same period. With --retry, CMD is
restarted on any calling machine until it exits with code 0 or the period ends. Calls with --retry
wait while another machine runs CMD, so that they can take over if it fails. The delay between
retries doubles from 1s to at most 5m or a tenth of the period; with --attempts, all machines share it.
To outlast an outage, set a minimum for all machines with --retry-delay.
--retry may repeat a successful run if the machine dies or is cut off before it records the success.

With --join, the exit code is that of the period's run on any machine, 70 if that run was lost, and 75
if the job is paused (see -E) or the period ended without a run.

With --keep-output or --keep-stderr, each kept stream is a pipe, and is still passed on. Programs may
then buffer their output, and the order between the streams is lost. Only the newest failed or lost
run and the first attempt of its period keep their text, 8 kB in all. Everyone who may observe the lock
can read that text, and backups contain it.

CMD runs under the lock NAME, with the same signal handling and environment variables as in
conch lock. CONCH_PERIOD contains the start time of the period. If --fence cannot advance the fence,
the run fails with exit code 126.

If a wrong clock on this machine moves the call into another period, the exit code is 71 instead of 0.

To inspect or pause a job, use conch jobs.`,
		Example: `  conch once backup --cron '30 2 * * *' --quiet -- ./backup.sh || echo "backup: exit code $?"
  conch once dump --cron @daily --attempts 3 --join -- ./dump.sh && conch once upload --cron @daily -- ./upload.sh
  conch jobs ls`,
		Args: runopts.CheckNameAndCommand,
		RunE: app.RunWithApp(r.run),
	}
	f := c.Flags()
	r.scheduleFlags.add(c)
	f.BoolVar(&r.Retry, "retry", false, "rerun CMD until it succeeds or the period ends")
	f.IntVar(&r.Attempts, "attempts", 0, "like --retry, but all machines together run CMD at most `N` times per period")
	f.DurationVar(&r.RetryDelay, "retry-delay", 0, "with --retry or --attempts, wait at least this long between two attempts")
	f.BoolVar(&r.Join, "join", false, "instead of skipping, wait for the period's run and exit with its code")
	r.addLockFlags(c)
	f.IntVarP(&r.SkippedExitCode, "conflict-exit-code", "E", app.ExitSuccess,
		"exit with code `N` if the job already ran in this period, or is paused")
	f.BoolVar(&r.allowRun, "allow-run", false, "in a crontab of conch cron: let conch jobs run and the web UI start the job")
	app.DeclareAllVariables(f, "join") // CONCH_JOIN belongs to conch serve.
	r.addCronCallFlags(c)
	return c
}

func (r *onceOptions) addLockFlags(c *cobra.Command) {
	c.Flags().DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "session TTL: how long the lock stays held without contact to the cluster")
	c.Flags().BoolVar(&r.KeepStderr, "keep-stderr", false, "like --keep-output, but only for standard error")
	c.Flags().BoolVar(&r.KeepOutput, "keep-output", false, "if CMD fails, store the first and last 2 kB of both its output streams")
	r.AddFlags(c, "lock")
}

func (r *onceOptions) run(ctx context.Context, a *app.App, args []string) error {
	r.Name, r.Cmd = args[0], args[1:]
	isFromCron := a.Cmd.Flags().Changed(cronCallFlag) || r.isCronRun
	if isFromCron {
		r.unpackLine()
	}
	r.Description = "lock " + r.Name
	if err := r.check(a); err != nil {
		return err
	}
	if err := r.CheckFenceNesting(a); err != nil {
		return err
	}
	if isFromCron {
		r.applyCrontab(a)
	} else if r.allowRun && app.IsOnCommandLine(a.Cmd, "allow-run") {
		return app.UsageErrorf("--allow-run works only in a crontab of conch cron, whose replicas wait for requests: remove the flag")
	}
	if r.isCronRun || r.Requested != nil {
		r.Manual, r.Retry, r.Attempts, r.Join = true, false, 0, false
	}
	if a.Cmd.Flags().Changed(cronCallFlag) {
		return run.CronCall(ctx, r.newProgram(a), r.Request, r.Job)
	}
	if !r.Manual && !app.IsFlagSet(a.Cmd, "timeout") {
		r.OutageWait = outageWait(r.Schedule, a.Now())
	}
	return run.Once(ctx, r.newProgram(a), r.Request, r.Job)
}

func onceRun() *cobra.Command {
	r := &onceOptions{Manual: true}
	c := &cobra.Command{
		Use: "run NAME [flags] -- CMD ARG…", Short: "Run a job now, even if it already ran in this period",
		Annotations: app.Traits{FirstArg: app.JobName, RunsProgram: true}.Annotations(),
		Long: `Use this command to repeat a failed run or make up for a missed run. If the job has not run in this
period yet, the manual run replaces the scheduled run. The next period is not affected. If the job is
currently running, the command waits for that run to finish, and then runs the job once more.

For a job in a crontab, conch cron FILE --run NAME also applies the variables and flags of its line, and
conch jobs run NAME does the same from any machine.`,
		Example: "  conch once run backup -- ./backup.sh",
		Args:    runopts.CheckNameAndCommand,
		RunE:    app.RunWithApp(r.run),
	}
	r.addLockFlags(c)
	app.DeclareAllVariables(c.Flags())
	return c
}

// flagName returns an argument without the value after its equals sign.
func flagName(arg string) string {
	name, _, _ := strings.Cut(arg, "=")
	return name
}

// IsScheduleFlag reports whether an argument is --cron or --every.
func IsScheduleFlag(arg string) bool { return flagName(arg) == "--cron" || flagName(arg) == "--every" }

// ResolveOnceJobName makes "run" after "once" a job name if a schedule is given. It rejects conch once run with both a job name and
// a schedule, as when "run" is inserted into a crontab line.
func ResolveOnceJobName(root *cobra.Command, args []string) (*cobra.Command, error) {
	dash := slices.Index(args, "--")
	if dash >= 0 {
		args = args[:dash]
	}
	index := slices.IndexFunc(args, IsScheduleFlag)
	if index < 0 {
		return root, nil
	}
	cmd, rest, err := root.Find(args)
	if err != nil || !cmd.HasParent() || cmd.Parent().Name() != "once" {
		return root, nil
	}
	job, flag := cmd.Parent(), flagName(args[index])
	if words := app.PositionalIndexes(job, rest); len(words) > 0 && (dash >= 0 || words[0] < slices.IndexFunc(rest, IsScheduleFlag)) {
		return cmd, app.UsageErrorf(
			"%s uses the schedule of the job's last run: remove %s and its options, --retry, --attempts, --join and -E",
			cmd.CommandPath(), flag)
	}
	job.RemoveCommand(job.Commands()...)
	return root, nil
}

// check validates the arguments and flags without contacting the cluster.
func (r *onceOptions) check(a *app.App) error {
	switch {
	case len(r.Cmd) == 0 && r.Manual:
		return app.UsageErrorf("missing command: put it after --, as in conch once run NAME -- CMD")
	case len(r.Cmd) == 0:
		return app.UsageErrorf("missing command: put it after --, as in conch once NAME --every 24h -- CMD")
	}
	if err := r.setSchedule(a); err != nil {
		return err
	}
	if r.SkippedExitCode < 0 || r.SkippedExitCode > 255 {
		return app.UsageErrorf("-E must be between 0 and 255, got %d", r.SkippedExitCode)
	}
	if err := r.checkRetries(a); err != nil {
		return err
	}
	if !r.Manual { // Without --join, the next step of a chain would start before the job has ended.
		if err := app.RejectVariable(a, a.Cmd, "join"); err != nil {
			return err
		}
	}
	if r.Join && !app.IsFlagSet(a.Cmd, "conflict-exit-code") {
		r.SkippedExitCode = app.ExitNotAcquired // The next step of a chain must not follow a paused job.
	}
	r.ConflictExitCode = app.ExitNotAcquired
	if err := app.CheckName("NAME", r.Name); err != nil {
		return err
	}
	if err := r.Options.Check(); err != nil {
		return err
	}
	if r.Labels[run.CallLabel] == "" && len(r.Labels) < bounds.Labels {
		r.Labels[run.CallLabel] = r.Schedule.Every.String()
	}
	return nil
}

// checkRetries validates the flags for retries. CONCH_RETRY_DELAY may be set for a whole crontab, in which some jobs have no retries.
func (r *onceOptions) checkRetries(a *app.App) error {
	switch retries := r.Retry || r.Attempts > 0; {
	case r.Manual:
	case app.IsFlagSet(a.Cmd, "attempts") && r.Attempts < 1:
		return app.UsageErrorf("--attempts must be at least 1, got %d; for no limit, use --retry", r.Attempts)
	case !retries && app.IsOnCommandLine(a.Cmd, "retry-delay"):
		return app.UsageErrorf("--retry-delay requires --attempts or --retry")
	case retries && (r.RetryDelay < 0 || r.RetryDelay >= r.Schedule.Every):
		return app.UsageErrorf("--retry-delay must be at least 0 and less than the job's shortest period of %s, got %s",
			report.ExactDuration(r.Schedule.Every), report.ExactDuration(r.RetryDelay))
	}
	return nil
}

// setSchedule sets the job's schedule from the flags.
func (r *onceOptions) setSchedule(a *app.App) (err error) {
	if r.Manual {
		r.Schedule = once.Schedule{Every: once.MaxEvery, Zone: a.Zone} // a placeholder until the job's record provides the schedule
		return checkLocalZone(a)
	}
	r.Schedule, err = r.scheduleFlags.schedule(a)
	return err
}

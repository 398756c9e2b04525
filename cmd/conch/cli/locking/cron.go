package locking

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// The hidden flags with which conch cron starts conch once.
const (
	cronCallFlag    = "cron-call" // its value is how long the call may wait for the cluster
	cronCatchUpFlag = "cron-catch-up"
)

// addCronCallFlags adds the hidden flags to conch once.
func (r *onceOptions) addCronCallFlags(c *cobra.Command) {
	f := c.Flags()
	f.DurationVar(&r.clusterWait, cronCallFlag, 0, "set by conch cron")
	f.BoolVar(&r.CatchUp, cronCatchUpFlag, false, "set by conch cron")
	f.Lookup(cronCallFlag).Hidden, f.Lookup(cronCatchUpFlag).Hidden = true, true
}

// CronCommand returns the command conch cron.
func CronCommand() *cobra.Command {
	check := false
	c := &cobra.Command{
		Use: "cron FILE", Short: "Run a crontab in the foreground, each line once across all replicas",
		Long: fmt.Sprintf(`FILE is a crontab without a user column, or - for standard input. The comment before each job gives its
name, and any flags of conch once:

  CRON_TZ=Europe/Berlin
  # conch: backup --attempts 3 --at-most 2h
  30 2 * * 1-5  /srv/backup.sh

At each due time, conch cron starts conch once for the job, and logs the result. That call waits for an
unreachable cluster until the job's --grace has passed. At the start, conch cron also calls each job
whose last due time is within its --grace, unless the job has never run.

Commands run in the working directory of conch cron, and their output passes through. Each %% in a
command needs a backslash before it.

Variables apply to the lines below them, on top of the inherited environment, and are not expanded.
SHELL (default /bin/sh) runs the commands, and CRON_TZ or TZ sets the time zone. MAILTO has no effect.

FILE is read again every minute and on SIGHUP. While it is invalid, the previous jobs stay in use. FILE
may have %d jobs, %d variables, %d KiB per line and %d MiB in total.

After SIGTERM or SIGINT, conch cron starts no more runs or retries, waits for the running commands, and
exits with code 0. A second signal is forwarded to the commands.`,
			crontab.MaxJobs, crontab.MaxVariables, crontab.MaxLineBytes>>10, crontab.MaxFileBytes>>20),
		Example: "  conch cron /etc/conch.crontab\n  conch cron --check /etc/conch.crontab",
		Args:    app.ExactArgs("FILE"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			file := &crontabFile{app: a, path: args[0]}
			if err := file.loadFirst(); err != nil {
				return err
			}
			if check {
				return printCrontab(a, file.jobs)
			}
			return runCrontab(ctx, a, file)
		}),
	}
	c.Flags().BoolVar(&check, "check", false, "only validate FILE, and print each job's next due times; needs no cluster")
	c.Flags().Bool("quiet", false, "log no successful or skipped runs")
	return c
}

func printCrontab(a *app.App, jobs []crontab.Job) error {
	var list []report.CrontabJob
	for _, job := range jobs {
		list = append(list, report.CrontabJob{Name: job.Name, Schedule: job.Schedule, Command: job.Command})
	}
	return a.StdoutPrinter().Crontab(list)
}

// runCrontab calls the file's jobs until a signal asks conch to exit.
func runCrontab(ctx context.Context, a *app.App, file *crontabFile) error {
	if _, err := a.ClientTLS(); err != nil { // Otherwise the first error would come with the first due time.
		return err
	}
	warnIfJobsUnreadable(ctx, a, file.jobs)
	pool, err := child.NewPool()
	if err != nil {
		return err
	}
	signals, stopListening := child.Listen()
	defer stopListening()
	a.Notify("scheduling %s of %s", report.Count(len(file.jobs), "job"), file.path)
	scheduler := crontab.Scheduler{Load: file.reload, Processes: cronProcesses{pool, a}, Signals: signals, Log: a.NotifyAlways}
	if forwarded := scheduler.Run(); forwarded != 0 {
		return app.ExitWith(128+int(forwarded), nil)
	}
	return nil
}

// warnIfJobsUnreadable reads the record of one job, so that a wrong endpoint or credential shows before the first due time.
// A failure is only a warning, because the cluster may start later than this process.
func warnIfJobsUnreadable(ctx context.Context, a *app.App, jobs []crontab.Job) {
	i := slices.IndexFunc(jobs, usesDefaultConnection)
	if i < 0 {
		return
	}
	err := a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
		_, err := c.Range(ctx, sdk.One(once.Key(jobs[i].Name)))
		return err
	})
	if err != nil {
		a.NotifyAlways("warning: %s cannot run until this is resolved: %v", report.Escape(jobs[i].Name), err)
	}
}

// usesDefaultConnection reports whether a job has no connection settings of its own.
func usesDefaultConnection(job crontab.Job) bool {
	return !slices.ContainsFunc(slices.Concat(job.Variables, job.Flags), func(setting string) bool {
		name := flagName(setting)
		return strings.HasPrefix(name, "CONCH_") || slices.Contains(connectionFlags, name)
	})
}

// connectionFlags select the cluster, the cell and the identity of a call.
var connectionFlags = []string{"--endpoints", "--cell", "--credential-file", "--cacert", "--cert", "--key"}

// cronProcesses implements crontab.Processes. Each call needs its own process, because conch once takes over the signals and the
// orphans of its process.
type cronProcesses struct {
	*child.Pool
	app *app.App
}

// Start implements crontab.Processes. The job's own flags come last, so that they take precedence.
func (p cronProcesses) Start(c crontab.Call) (pid int, err error) {
	job := c.Job
	args := []string{
		"once", job.Name, "--cron", job.Expression, "--tz", job.Schedule.Zone.String(),
		"--" + cronCallFlag, max(c.Timeout, 0).Round(time.Second).String(),
	}
	if c.CatchUp {
		args = append(args, "--"+cronCatchUpFlag)
	}
	if app.IsOnCommandLine(p.app.Cmd, "timeout") {
		args = append(args, "--timeout", p.app.Global.Timeout.String())
	}
	if p.app.Quiet {
		args = append(args, "--quiet")
	}
	return p.Pool.Start(slices.Concat(args, job.Flags, []string{"--", job.Shell(), "-c", job.Command}), jobEnvironment(p.app, job))
}

// jobEnvironment returns the environment of a job's calls: that of this process, its connection flags, and the file's variables.
func jobEnvironment(a *app.App, job *crontab.Job) []string {
	inherited := a.ChildEnvironment(nil)
	if !app.IsFlagSet(a.Cmd, "endpoints") { // Each call looks for the local node, which may start later than this process.
		inherited = slices.DeleteFunc(inherited, func(entry string) bool { return entry == app.EndpointsVariable(a) })
	}
	var env []string
	isSet := map[string]bool{}
	for _, entry := range slices.Backward(slices.Concat(inherited, job.Variables)) {
		if name, _, _ := strings.Cut(entry, "="); !isSet[name] {
			isSet[name] = true
			env = append(env, entry)
		}
	}
	return env
}

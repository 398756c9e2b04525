package jobs

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// cronOptions holds the flags of conch cron.
type cronOptions struct {
	name       string // the value of --crontab-name
	check      bool
	jobName    string // the value of --run
	maxRunning int
	notice     string // the value of cronNoticeFlag
}

// CronCommand returns the command conch cron.
func CronCommand() *cobra.Command {
	o := &cronOptions{}
	c := &cobra.Command{
		Use: "cron FILE", Short: "Run a crontab in the foreground, each line once across all replicas",
		Long: fmt.Sprintf(`FILE is a crontab without a user column, or - for standard input. With --crontab-name, one replica at a
time runs all its lines as jobs under NAME/, and FILE may be a directory in the format of /etc/cron.d.
Otherwise the jobs spread over the replicas, and each needs a comment with its name. The comment may
add flags of conch once:

  CRON_TZ=Europe/Berlin
  # conch: backup --attempts 3 --at-most 2h
  30 2 * * 1-5  /srv/backup.sh

conch cron declares each job in the cluster, so that the job is listed and monitored before its first
run. At each due time, one replica starts the job within about a second, and logs the start and the
result. A due time that falls into an outage or a restart is caught up until the job's --grace has
passed. Any replica can take the next attempt of a job with --retry or --attempts.

Two defaults differ from conch once. --leftovers is leave, so background processes may finish. Without
retries, --ttl is a tenth of the period, at most half of --grace, and between 10s and 5m.

Lines are read as in Debian's cron: the shell gets \ for \\ and %% for \%%, and the text after any other %%
is standard input. Commands start in HOME if FILE sets it, and otherwise in the directory of conch cron.
Their output passes through.

Variables apply to the lines below them, on top of the inherited environment, and are not expanded.
SHELL (default /bin/sh) runs the commands, and CRON_TZ or TZ sets the time zone. A line that sets
CONCH_CREDENTIAL_FILE or CONCH_CELL overrides that part of an earlier or inherited CONCH_URL. With
--crontab-name, TZ and connection variables apply only to the commands, which also get /etc/environment.

With MAILTO in FILE, the replica that ran a job mails its output, or its failure, through sendmail. With
--crontab-name and no MAILTO, output is mailed to the line's user if the machine has sendmail. A mail
has at most %d MiB of output. MAILFROM, CONTENT_TYPE and CONTENT_TRANSFER_ENCODING work as in cron. For
alerts about jobs that are late or have lost their machine, see conch jobs notify.

FILE is read again every minute and on SIGHUP. While it is invalid, the previous jobs stay in use,
and its first job gets a warning. A running command is never stopped by an edit, and retries use the new
line. FILE may have %d jobs, %d variables, %d KiB per line and %d MiB in total.

After SIGTERM or SIGINT, conch cron starts no more runs or retries, waits for the running commands, and
exits with code 0. A second signal is forwarded to the commands.`,
			cronmail.MaxOutputBytes>>20, crontab.MaxJobs, crontab.MaxVariables, crontab.MaxLineBytes>>10, crontab.MaxFileBytes>>20),
		Example: "  conch cron --crontab-name shop/web /etc/conch.crontab\n  conch cron --check /etc/conch.crontab\n" +
			"  conch cron /etc/conch.crontab --run backup",
		Args: app.ExactArgs("FILE"),
		RunE: app.RunWithApp(o.run),
	}
	f := c.Flags()
	f.StringVar(&o.name, "crontab-name", "", "run all lines on one replica at a time, as jobs under `NAME`; the lines need no names")
	f.BoolVar(&o.check, "check", false, "only validate FILE, and print each job's next due times; needs no cluster")
	f.StringVar(&o.jobName, "run", "", "run the job `NAME` now, even if it is paused or already ran, and exit with its code")
	f.IntVar(&o.maxRunning, "max-running", 0, "run at most `N` jobs at a time on this replica (default: no limit)")
	f.Bool("quiet", false, "log no started, successful or skipped runs")
	addPrefixOutputFlag(c)
	app.DeclareAllVariables(f)
	f.StringVar(&o.notice, cronNoticeFlag, "", "set by conch cron")
	f.Lookup(cronNoticeFlag).Hidden = true
	return c
}

func (o *cronOptions) run(ctx context.Context, a *app.App, args []string) error {
	runsOneJob := app.IsFlagSet(a.Cmd, "run")
	switch {
	case o.notice != "":
		return sendNotice(ctx, a, o.notice)
	case runsOneJob && o.check:
		return app.UsageErrorf("--check and --run cannot be used together")
	case app.IsFlagSet(a.Cmd, "max-running") && o.maxRunning < 1:
		return app.UsageErrorf("--max-running must be at least 1, got %d; for no limit, omit the flag", o.maxRunning)
	}
	if err := crontab.CheckCrontabName(o.name); err != nil && app.IsFlagSet(a.Cmd, "crontab-name") {
		return app.UsageErrorf("--crontab-name must be %v, got %s", err, app.Quote(o.name))
	}
	file := &crontabFile{KnownVariables: app.ListVariables(a.Cmd.Root()), app: a, path: args[0], name: o.name, isCheck: o.check}
	if err := file.loadFirst(); err != nil {
		return err
	}
	switch {
	case o.check:
		return printCrontab(a, file.jobs)
	case runsOneJob:
		return o.runJob(a, file)
	}
	return o.schedule(a, file)
}

func printCrontab(a *app.App, jobs []crontab.Job) error {
	var list []report.CrontabJob
	for _, job := range jobs {
		entry := report.CrontabJob{Name: job.Name, Schedule: job.Schedule, Command: job.Command}
		if job.Crontab != "" {
			entry.Position = job.Position()
		}
		list = append(list, entry)
	}
	err := a.StdoutPrinter().Crontab(list)
	if len(jobs) > 0 && jobs[0].Crontab != "" {
		a.Notify("These lines run on one machine only. Leave log rotation, cleanup and health checks of each machine in its own cron.")
	}
	return err
}

// runJob replaces this process by the call of the job that --run names.
func (o *cronOptions) runJob(a *app.App, file *crontabFile) error {
	i := slices.IndexFunc(file.jobs, func(job crontab.Job) bool {
		return job.Name == o.jobName || (o.name != "" && job.Name == o.name+"/"+o.jobName)
	})
	if i < 0 {
		check := shellcmd.Format("conch cron --check %s", file.path)
		if o.name != "" {
			check = shellcmd.Format("conch cron --check --crontab-name=%s %s", o.name, file.path)
		}
		return app.UsageErrorf("%s has no job %s: list its jobs with %s", file.path, app.Quote(o.jobName), check)
	}
	job := &file.jobs[i]
	for _, u := range job.Unsupported {
		if !u.IsAboutMail && !u.IsAboutOtherFile {
			return app.UsageErrorf("job %s was not run, because %s: %s", app.Quote(job.Name), u.Cause, u.Remedy)
		}
	}
	return child.Exec(callArguments(a, job, "--"+cronRunFlag), processEnvironment(a, job))
}

// schedule calls the file's jobs until a signal asks conch to exit.
func (o *cronOptions) schedule(a *app.App, file *crontabFile) error {
	if _, err := a.ClientTLS(); err != nil { // A wrong certificate of this process is a usage error, and no outage.
		return err
	}
	pool, err := child.NewPool()
	if err != nil {
		return err
	}
	signals, stopListening := child.Listen()
	defer stopListening()
	a.Notify("scheduling %s of %s", report.Count(len(file.jobs), "job"), file.path)
	connector := &cronConnector{app: a}
	host := app.ProcessLabels(nil, false)["host"]
	scheduler := crontab.Scheduler{
		Load:       file.reload,
		Host:       host,
		Roster:     crontab.NewSessionRoster(crontab.RosterConfig{Host: host, Connect: connector.connect, Inform: a.Notify}),
		Open:       connector.open,
		Processes:  cronProcesses{pool, a},
		Mailer:     cronMailer{pool, a, file.path},
		Locker:     connector.locker(o.name),
		MaxRunning: o.maxRunning,
		Signals:    signals,
		Messages:   a.Printer(a.Err),
		Warn:       a.NotifyAlways,
		Inform:     a.Notify,
	}
	forwarded, err := scheduler.Run()
	if err != nil {
		return app.ExitWith(app.ExitFailed, err)
	}
	if forwarded != 0 {
		return app.ExitWith(128+int(forwarded), nil)
	}
	return nil
}

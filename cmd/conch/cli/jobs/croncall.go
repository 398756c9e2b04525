package jobs

import (
	"cmp"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// This file turns a line of the crontab into a conch once process.

// The hidden flags with which conch cron starts conch once. Where an upgrade replaces the binary of a running process, the scheduler of
// the previous release starts this version, so their spelling must stay.
const (
	cronCallFlag    = "cron-call"    // a scheduled call; its value is always 0
	cronRunFlag     = "cron-run"     // the call of conch cron --run
	cronRequestFlag = "cron-request" // with cronCallFlag: the request of conch jobs run that the call serves, as JSON
	cronDirFlag     = "cron-dir"     // the command's working directory
	cronInputFlag   = "cron-input"   // the result of packLine, in the flag's variable; only the input if a command follows the flags
	cronMailFlag    = "cron-mail"    // the job's MAILTO; absent if the crontab does not set that variable
)

// maxDefaultCronTTL limits the default --ttl of a job without retries.
const maxDefaultCronTTL = 5 * time.Minute

// addCronCallFlags adds the hidden flags to conch once.
func (r *onceOptions) addCronCallFlags(c *cobra.Command) {
	f := c.Flags()
	f.Duration(cronCallFlag, 0, "set by conch cron")
	f.BoolVar(&r.isCronRun, cronRunFlag, false, "set by conch cron")
	f.Func(cronRequestFlag, "set by conch cron", func(value string) error { return json.Unmarshal([]byte(value), &r.Requested) })
	f.StringVar(&r.Dir, cronDirFlag, "", "set by conch cron")
	f.StringVar(&r.Input, cronInputFlag, "", "set by conch cron")
	app.SetEnvVarName(f, cronInputFlag, app.CronInputVariable)
	f.StringVar(&r.mailTo, cronMailFlag, "", "set by conch cron")
	for _, name := range []string{cronCallFlag, cronRunFlag, cronRequestFlag, cronDirFlag, cronInputFlag, cronMailFlag} {
		f.Lookup(name).Hidden = true
	}
	addCronOutputFlag(c)
	r.addCronHolderFlags(c)
}

// packLine returns a job's name, shell, command and input, of which only the input can have a newline. They stay out of the call's
// arguments, because many scripts skip their work if they find their own name in the process list.
func packLine(job *crontab.Job) string {
	return strings.Join([]string{job.Name, job.Shell(), job.Command, job.Input}, "\n")
}

// unpackLine sets the name, the command and the input of a call that got the result of packLine.
func (r *onceOptions) unpackLine() {
	if line := strings.SplitN(r.Input, "\n", 4); len(r.Cmd) == 0 && len(line) == 4 {
		r.Name, r.Cmd, r.Input = line[0], []string{line[1], "-c", line[2]}, line[3]
	}
}

// applyCrontab completes the options of a call that conch cron has started.
func (r *onceOptions) applyCrontab(a *app.App) {
	r.Output = cronOutput(a.Cmd, r.Name)
	mailsUser := r.Crontab != "" && !a.Cmd.Flags().Changed(cronMailFlag)
	if mailsUser {
		r.mailTo = cmp.Or(r.userName, ownUserName())
	}
	if recipients, _ := cronmail.ParseRecipients(r.mailTo); len(recipients) > 0 { // conch cron has reported an invalid MAILTO.
		r.Mail = &cronmail.Message{To: recipients, Command: r.Cmd[len(r.Cmd)-1], IgnoresExitCode: mailsUser}
		r.Mail.From, _ = a.Getenv("MAILFROM")
		r.Mail.ContentType, _ = a.Getenv("CONTENT_TYPE")
		r.Mail.TransferEncoding, _ = a.Getenv("CONTENT_TRANSFER_ENCODING")
	}
	r.applyUser(a)
	if mailsUser && r.Mail != nil && (r.UserError != nil || !r.Mail.HasSendmail()) {
		r.Mail = nil
	}
	if r.WatchFile != "" && !filepath.IsAbs(r.WatchFile) { // The command writes the file from its own directory.
		r.WatchFile = filepath.Join(r.Dir, r.WatchFile)
	}
}

// installOnceCommand sets call.Cmd to a new conch once command, with which the flags of a job can be parsed.
func installOnceCommand(call *app.App) *onceOptions {
	options := &onceOptions{}
	call.Cmd = options.command()
	root := &cobra.Command{}
	root.AddCommand(call.Cmd)
	call.Global.Register(root.PersistentFlags())
	app.VisitFlags(root, call.InstallNormalizer)
	call.Cmd.Use = "once"
	call.Cmd.Annotations = nil // No command follows the flags, so errors must not ask for one.
	call.Cmd.InitDefaultHelpFlag()
	return options
}

// describeJob sets the fields of a job that follow from its checked options. call has parsed those options.
func (r *onceOptions) describeJob(call *app.App, job *crontab.Job) {
	cmd := call.Cmd
	job.Schedule, job.Retry, job.Attempts = r.Schedule, r.Retry || r.Attempts > 0, r.Attempts
	job.RetryDelay, job.AllowRun = r.RetryDelay, r.allowRun
	job.Connection = connectionKey(call, job)
	if call.Global.Cell != app.DefaultCell {
		job.Cell = call.Global.Cell
	}
	if !app.IsFlagSet(cmd, "leftovers") { // Cron lets background work finish.
		job.Defaults = append(job.Defaults, "--leftovers=leave")
	}
	if !app.IsFlagSet(cmd, "ttl") && !job.Retry { // No other replica may run the job, so stopping it in a short outage gains nothing.
		ttl := max(min(maxDefaultCronTTL, r.Schedule.Every/10, r.Schedule.Grace/2), sdk.DefaultTTL)
		job.Defaults = append(job.Defaults, "--ttl="+ttl.Truncate(time.Second).String())
	}
}

// cronProcesses implements crontab.Processes. Each call needs its own process, because conch once takes over the signals and the
// orphans of its process.
type cronProcesses struct {
	*child.Pool
	app *app.App
}

// Start implements crontab.Processes.
func (p cronProcesses) Start(job *crontab.Job, request *run.JobRequest) (pid int, link crontab.Link, err error) {
	mode := []string{"--" + cronCallFlag + "=0"}
	if request != nil {
		value, err := json.Marshal(request)
		if err != nil {
			return 0, nil, err
		}
		mode = append(mode, "--"+cronRequestFlag+"="+string(value))
	}
	return p.Pool.Start(callArguments(p.app, job, mode...), processEnvironment(p.app, job))
}

// callArguments returns the arguments of a job's call. mode has the hidden flags that say why the job is called.
func callArguments(a *app.App, job *crontab.Job, mode ...string) []string {
	shownName := cmp.Or(job.Crontab, job.Name) // The label that Ansible or Puppet gives a line is often the name of its script.
	own := []string{
		"once", shownName, "--cron", job.Expression, "--tz", job.Schedule.Zone.String(), "--" + cronDirFlag + "=" + job.Directory(),
	}
	if mailTo, isSet := job.Variable("MAILTO"); isSet {
		own = append(own, "--"+cronMailFlag+"="+mailTo)
	}
	return slices.Concat(own, cronHolderArgs(job), mode, cronOutputArgs(a.Cmd), job.Defaults, callFlags(a, job))
}

// callFlags returns the flags that conch cron passes on, and then the job's own flags, which therefore take precedence.
func callFlags(a *app.App, job *crontab.Job) (flags []string) {
	if app.IsOnCommandLine(a.Cmd, "timeout") {
		flags = append(flags, "--timeout", a.Global.Timeout.String())
	}
	if a.Quiet {
		flags = append(flags, "--quiet")
	}
	return append(flags, job.Flags...)
}

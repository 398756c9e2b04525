package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/secretfile"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// crontabFile is the file or directory of conch cron, and the jobs of its last valid version. It implements crontab.Machine.
type crontabFile struct {
	app.KnownVariables
	app     *app.App
	path    string
	name    string // the value of --crontab-name, or ""
	isCheck bool   // the command is conch cron --check, which also prints notes, and fails for settings that are unsupported

	isRegular   bool           // the file can be read again, unlike a pipe
	isDirectory bool           // the crontab is a directory, whose lines have a user column
	version     crontabVersion // the last valid version
	jobs        []crontab.Job
	// unsupported has the messages about settings that this machine cannot follow. They are checked again at each reload.
	unsupported []string
	logged      []string // the errors that the last reload found, so that they are logged only once
}

// loadFirst reads the file for the first time, and reports its errors as a usage error.
func (f *crontabFile) loadFirst() error {
	var problems []string
	if version, err := f.read(); err != nil {
		problems = []string{err.Error()}
	} else {
		problems = f.use(version)
	}
	if len(problems) == 0 && len(f.jobs) == 0 && f.unsupported != nil { // No job could alert about the skipped files.
		problems = []string{f.path + ": all files with jobs are skipped for their names"}
	}
	if len(problems) == 0 {
		return nil
	}
	if f.app.StdoutPrinter().JSON {
		return app.UsageErrorf("%s", strings.Join(problems, "; "))
	}
	for _, problem := range problems {
		f.app.NotifyAlways("%s", problem)
	}
	return app.ExitWith(app.ExitUsage, nil)
}

// reload reads the file again, and returns the jobs of its last valid version. isRejected says that the current version is invalid.
func (f *crontabFile) reload() (jobs []crontab.Job, isRejected bool) {
	if !f.isRegular {
		return f.jobs, false
	}
	var problems []string
	switch version, err := f.read(); {
	case err != nil:
		problems = []string{err.Error()}
	case !version.equals(f.version) || f.logged != nil || f.hasUnsupportedChanged():
		problems = f.use(version)
		if problems == nil {
			f.app.Notify("reloaded %s: scheduling %s", f.path, report.Count(len(f.jobs), "job"))
		}
	}
	if problems != nil && !slices.Equal(problems, f.logged) {
		for _, problem := range problems {
			f.app.NotifyAlways("%s", problem)
		}
		f.app.NotifyAlways("cannot reload %s: still scheduling the %s of its last valid version", f.path, report.Count(len(f.jobs), "job"))
	}
	f.logged = problems
	return f.jobs, problems != nil
}

// hasUnsupportedChanged reports whether the machine has changed for a file with unsupported settings, as when sendmail is installed.
func (f *crontabFile) hasUnsupportedChanged() bool {
	return f.unsupported != nil && !slices.Equal(f.parse(f.version).unsupported, f.unsupported)
}

// parsedCrontab has the jobs of all files, and the messages about them.
type parsedCrontab struct {
	jobs                                 []crontab.Job
	errors, warnings, notes, unsupported []string
	// risks fail conch cron --check, but are only warnings for a running scheduler, whose jobs they must not stop.
	risks []crontabRisk
}

type crontabRisk struct{ position, text string }

func (f *crontabFile) parse(v crontabVersion) (p parsedCrontab) {
	for _, source := range v.sources {
		position := func(line int) string { return fmt.Sprintf("%s:%d", source.Path, line) }
		file := crontab.ParseSource(source.Source, f)
		p.jobs = append(p.jobs, file.Jobs...)
		for _, e := range file.Errors {
			p.errors = append(p.errors, position(e.Line)+": "+secretfile.RedactTokens(e.Text))
		}
		for _, w := range file.Warnings {
			p.warnings = append(p.warnings, position(w.Line)+": warning: "+w.Text)
		}
		for _, n := range file.Notes {
			p.notes = append(p.notes, position(n.Line)+": note: "+n.Text)
		}
		for _, u := range file.Unsupported {
			p.unsupported = append(p.unsupported, position(u.Line)+": error: "+u.Cause+": "+u.Remedy)
		}
		if f.name == "" {
			for _, shared := range crontab.FindSharedFlockFiles(file.Jobs) {
				p.risks = append(p.risks, crontabRisk{position(shared.Line), shared.Text})
			}
		}
		if source.isPublic && secretfile.RedactTokens(source.Text) != source.Text {
			exposure := "the file contains an access token, and all users can read it: run " + shellcmd.Format("chmod o-r %s", source.Path)
			p.risks = append(p.risks, crontabRisk{source.Path, exposure})
		}
	}
	for _, file := range v.skipped {
		p.addSkipped(file)
	}
	return p
}

// addSkipped adds the message about a skipped file. If the file has jobs, the crontab's first job alerts in their place.
func (p *parsedCrontab) addSkipped(file crontab.SkippedFile) {
	if !file.HasJobs {
		p.warnings = append(p.warnings, file.Path+": warning: it is skipped, as in cron, because it is not a regular file")
		return
	}
	u := file.Unsupported()
	p.unsupported = append(p.unsupported, report.Escape(file.Path)+": error: "+u.Cause+": "+u.Remedy)
	if len(p.jobs) > 0 {
		p.jobs[0].Unsupported = append(p.jobs[0].Unsupported, u)
	}
}

// use replaces the jobs by those of a version, and logs its warnings. If the version is invalid, use only returns the errors.
func (f *crontabFile) use(v crontabVersion) (problems []string) {
	parsed := f.parse(v)
	problems = parsed.errors
	if parsed.errors == nil && f.name != "" {
		if err := crontab.NameJobs(parsed.jobs); err != nil {
			problems = append(problems, err.Error())
		}
	}
	warn := func(messages ...string) {
		for _, message := range messages {
			f.app.NotifyAlways("%s", message)
		}
	}
	if parsed.errors == nil {
		warn(parsed.warnings...)
	}
	if f.isCheck {
		problems = append(problems, parsed.unsupported...)
		for _, note := range parsed.notes {
			f.app.Notify("%s", note)
		}
	}
	for _, risk := range parsed.risks {
		if f.isCheck {
			problems = append(problems, risk.position+": "+risk.text)
		} else {
			warn(risk.position + ": warning: " + risk.text)
		}
	}
	if problems != nil {
		return problems
	}
	warn(parsed.unsupported...)
	if len(parsed.jobs) == 0 {
		warn(f.path + ": warning: the crontab has no jobs")
	}
	f.version, f.jobs, f.unsupported = v, parsed.jobs, parsed.unsupported
	return nil
}

// Resolve implements crontab.Machine. It checks the job's flags with the code of conch once, in the job's environment.
func (f *crontabFile) Resolve(job *crontab.Job) error {
	call := app.WithEnvironment(f.app, jobEnvironment(f.app, job))
	call.Err = io.Discard
	options := installOnceCommand(call)
	if err := cmp.Or(runopts.CheckFenceArgument(job.Flags), app.CheckSecretFileArgs(job.Flags)); err != nil {
		return err
	}
	if err := call.Cmd.ParseFlags(job.Flags); err != nil {
		return app.ExplainFlagError(call.Cmd, err)
	}
	if call.Cmd.Flags().NArg() > 0 || call.Cmd.ArgsLenAtDash() >= 0 {
		return fmt.Errorf("only flags may follow the name, got %s: start a remark with #", app.Quote(strings.Join(job.Flags, " ")))
	}
	reserved := []string{"cron", "every", "at", "help", cronCallFlag, cronRunFlag, cronRequestFlag, cronPrefixOutputFlag}
	reserved = append(reserved, cronDirFlag, cronInputFlag, cronMailFlag, cronCrontabFlag, cronHolderFlag, cronVariablesFlag, cronUserFlag)
	for _, name := range reserved {
		if call.Cmd.Flags().Changed(name) {
			return fmt.Errorf("remove --%s: the job's own line gives its schedule and command", name)
		}
	}
	if err := checkOwnConnection(call, job); err != nil {
		return err
	}
	if err := errors.Join(call.Cmd.Flags().Set("cron", job.Expression), call.ApplyEnvironment(call.Cmd)); err != nil {
		return err
	}
	if err := call.Global.Check(); err != nil {
		return err
	}
	options.Name, options.Cmd = job.Name, []string{job.Shell()}
	err := options.check(call)
	if app.IsOnCommandLine(call.Cmd, "timeout") {
		job.Unsupported = append(job.Unsupported, crontab.Unsupported{
			Line: job.Line, Cause: "--timeout does not limit a job",
			Remedy: "use --at-most to limit the run, or the variable CONCH_TIMEOUT to limit requests to the cluster",
		})
	}
	options.describeJob(call, job)
	if err == nil {
		job.FormerZone = formerZone(call, job)
	}
	return cmp.Or(err, options.checkUserLine(job))
}

// formerZone returns the value of [crontab.Job.FormerZone]. call has parsed the job's flags and environment.
func formerZone(call *app.App, job *crontab.Job) string {
	tz, hasTZ := job.Variable("TZ")
	if !hasTZ || job.Crontab == "" || app.IsFlagSet(call.Cmd, "tz") {
		return ""
	}
	zone, err := defaultCronZone(app.WithEnvironment(call, append([]string{"TZ=" + tz}, call.Environ()...)))
	if err != nil || hasSameOffsets(zone, job.Schedule.Zone, call.Now()) {
		return ""
	}
	return zone.String()
}

// getenv returns a function that looks up a variable of the file or, failing that, of this process.
func (f *crontabFile) getenv(job *crontab.Job) func(string) (string, bool) {
	return func(name string) (string, bool) {
		if value, ok := job.Variable(name); ok {
			return value, true
		}
		return f.app.Getenv(name)
	}
}

// IsUser implements crontab.Machine.
func (f *crontabFile) IsUser(name string) bool {
	_, err := user.Lookup(name)
	return err == nil || name == "root" // A container may have no user database.
}

// OwnUser implements crontab.Machine.
func (f *crontabFile) OwnUser() string { return ownUserName() }

// IsDirectory implements crontab.Machine.
func (f *crontabFile) IsDirectory(path string) bool { return run.CheckDirectory(path) == nil }

// CheckSendmail implements crontab.Machine.
func (f *crontabFile) CheckSendmail(job *crontab.Job) error {
	_, err := cronmail.FindSendmail(f.sendmailPath(job))
	return err
}

// IsProgram implements crontab.Machine.
func (f *crontabFile) IsProgram(job *crontab.Job, name string) bool {
	if strings.Contains(name, "/") {
		return isExecutable(name)
	}
	path, isSet := f.getenv(job)("PATH")
	if !isSet {
		path = "/bin:/usr/bin"
	}
	return slices.ContainsFunc(filepath.SplitList(path), func(dir string) bool { return isExecutable(filepath.Join(dir, name)) })
}

func isExecutable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

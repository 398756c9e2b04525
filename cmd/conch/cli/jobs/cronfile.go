package jobs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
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

// crontabFile is the file of conch cron, and the jobs of its last valid version. It implements crontab.Machine.
type crontabFile struct {
	app.KnownVariables
	app     *app.App
	path    string
	name    string // the value of --crontab-name, or ""
	isCheck bool   // the command is conch cron --check, which also prints notes, and fails for settings that are unsupported

	isRegular bool   // the file can be read again, unlike a pipe
	isPublic  bool   // all users may read the file
	text      string // the last valid version
	jobs      []crontab.Job
	// unsupported has the settings of jobs that this machine cannot follow. They are checked again at each reload.
	unsupported []crontab.Unsupported
	logged      []string // the errors that the last reload found, so that they are logged only once
}

// loadFirst reads the file for the first time, and reports its errors as a usage error.
func (f *crontabFile) loadFirst() error {
	var problems []string
	if text, err := f.read(); err != nil {
		problems = []string{err.Error()}
	} else {
		problems = f.use(text)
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
	switch text, err := f.read(); {
	case err != nil:
		problems = []string{err.Error()}
	case text != f.text || f.logged != nil || f.hasUnsupportedChanged():
		problems = f.use(text)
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
	return f.unsupported != nil && !slices.Equal(f.parse(f.text).Unsupported, f.unsupported)
}

func (f *crontabFile) parse(text string) crontab.File {
	return crontab.ParseSource(crontab.Source{Crontab: f.name, Path: f.path, Text: text}, f)
}

func (f *crontabFile) read() (string, error) {
	source := f.app.In
	if f.path != "-" {
		file, err := os.Open(f.path)
		if err != nil {
			return "", f.readError(err)
		}
		defer file.Close()
		info, err := file.Stat()
		source, f.isRegular = file, f.isRegular || (err == nil && info.Mode().IsRegular())
		f.isPublic = err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o004 != 0
	}
	text, err := crontab.Read(source)
	if err != nil {
		return "", f.readError(err)
	}
	return text, nil
}

func (f *crontabFile) readError(err error) error {
	var withPath *fs.PathError
	if errors.As(err, &withPath) {
		err = withPath.Err
	}
	return fmt.Errorf("cannot read the crontab %s: %w", f.path, err)
}

// use replaces the jobs by those of a text, and logs its warnings. If the text is invalid, use only returns the errors.
func (f *crontabFile) use(text string) (problems []string) {
	parsed := f.parse(text)
	for _, e := range parsed.Errors {
		problems = append(problems, fmt.Sprintf("%s:%d: %s", f.path, e.Line, secretfile.RedactTokens(e.Text)))
	}
	if parsed.Errors == nil && f.name != "" {
		if err := crontab.NameJobs(parsed.Jobs); err != nil {
			problems = append(problems, err.Error())
		}
	}
	if parsed.Errors == nil {
		for _, w := range parsed.Warnings {
			f.app.NotifyAlways("%s:%d: warning: %s", f.path, w.Line, w.Text)
		}
	}
	if f.isCheck {
		for _, u := range parsed.Unsupported {
			problems = append(problems, f.describe(u))
		}
		for _, n := range parsed.Notes {
			f.app.Notify("%s:%d: note: %s", f.path, n.Line, n.Text)
		}
	}
	// An exposed token must not stop the jobs of a running scheduler.
	if f.isPublic && secretfile.RedactTokens(text) != text {
		exposure := "the file contains an access token, and all users can read it: run " + shellcmd.Format("chmod o-r %s", f.path)
		if f.isCheck {
			problems = append(problems, f.path+": "+exposure)
		} else {
			f.app.NotifyAlways("%s: warning: %s", f.path, exposure)
		}
	}
	if problems != nil {
		return problems
	}
	for _, u := range parsed.Unsupported {
		f.app.NotifyAlways("%s", f.describe(u))
	}
	if len(parsed.Jobs) == 0 {
		f.app.NotifyAlways("%s: warning: the file has no jobs", f.path)
	}
	f.text, f.jobs, f.unsupported = text, parsed.Jobs, parsed.Unsupported
	return nil
}

func (f *crontabFile) describe(u crontab.Unsupported) string {
	return fmt.Sprintf("%s:%d: error: %s: %s", f.path, u.Line, u.Cause, u.Remedy)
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
	reserved = append(reserved, cronDirFlag, cronInputFlag, cronMailFlag, cronCrontabFlag, cronHolderFlag, cronVariablesFlag)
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
	return err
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

// IsDirectory implements crontab.Machine.
func (f *crontabFile) IsDirectory(path string) bool { return run.CheckDirectory(path) == nil }

// CheckSendmail implements crontab.Machine.
func (f *crontabFile) CheckSendmail(job *crontab.Job) error {
	path, _ := f.getenv(job)("PATH")
	_, err := cronmail.FindSendmail(path)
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

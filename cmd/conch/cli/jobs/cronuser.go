package jobs

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cronmail"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// This file has what is special about a line with a user column. The line's call keeps the scheduler's user, which is usually root, and
// the scheduler's environment. Variables such as PATH often lead to files of the line's user, so they must never reach a process of root
// other than a command of root's own line.

// cronUserFlag is the hidden flag of conch once that passes a line's user column.
const cronUserFlag = "cron-user"

// maxUserVariablesBytes keeps the variable that wraps a line's variables below the kernel's limit.
const maxUserVariablesBytes = 100 << 10

var (
	// callSettings are the variables of a file, other than those of conch, that the call of a line with a user reads.
	callSettings = []string{"CRON_TZ", "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING"}
	// inheritedVariables are the variables of the scheduler, other than LC_*, that the command of every user gets. With the last five,
	// a command needs only its own credential to reach the cluster.
	inheritedVariables = []string{
		"PATH", "TZ", "LANG", "LANGUAGE",
		clusterurl.Variable, clusterurl.EndpointsVariable, app.CellVariable, "CONCH_CACERT", "CONCH_INSECURE",
	}
)

// isCallSetting reports whether the call of a line with a user may get a variable of the file. Only --fence reads the PG variables.
func isCallSetting(name string) bool {
	return slices.Contains(callSettings, name) || strings.HasPrefix(name, "CONCH_") || strings.HasPrefix(name, "PG")
}

// checkUserLine returns an error if a line with a user has settings that its call cannot follow safely.
func (r *onceOptions) checkUserLine(job *crontab.Job) error {
	if job.User == "" {
		return nil
	}
	if len(strings.Join(job.Variables, "\n")) > maxUserVariablesBytes {
		return fmt.Errorf("the variables above the line have more than %d KiB: set them in a script", maxUserVariablesBytes>>10)
	}
	if !r.Fence {
		return nil
	}
	if user, err := child.LookupUser(job.User); err != nil || user.IsOther() {
		return errors.New("--fence would connect to PostgreSQL as the user of conch cron: " +
			"remove it, or run the line with a conch cron of its own user")
	}
	return nil
}

// applyUser makes a call run its command and sendmail as the line's user.
func (r *onceOptions) applyUser(a *app.App) {
	if r.userName == "" {
		return
	}
	user, err := child.LookupUser(r.userName)
	if err != nil {
		r.UserError = fmt.Errorf("cannot run the command as %s: %w", app.Quote(r.userName), err)
		return
	}
	r.User = user
	if r.Dir == "" {
		r.Dir = user.Home
		if run.CheckDirectory(user.Home) != nil || user.Home == "" {
			r.Dir = "/"
		}
	}
	if r.Mail != nil {
		r.Mail.User, r.Mail.Account = user.Name, mailAccount(a, user, r.commandVariables)
	}
}

// mailAccount returns who runs sendmail for a line of a user. It returns nil for the scheduler's own user, whose sendmail is not searched
// in the file's PATH.
func mailAccount(a *app.App, user *child.User, variables []string) *cronmail.Account {
	if !user.IsOther() {
		return nil
	}
	variables = withMachineVariables(variables, machineEnvironmentFiles)
	return &cronmail.Account{User: user, Env: userEnvironment(user, a.Environ()).with(variables)}
}

// userEnvironment returns the environment that cron gives to a user's command, before the file's variables. It takes only a few of the
// inherited entries. Only the scheduler's own user gets the scheduler's credentials.
func userEnvironment(user *child.User, inherited []string) callEnvironment {
	env := callEnvironment{"HOME": user.Home, "LOGNAME": user.Name, "USER": user.Name}
	for name, value := range newCallEnvironment(inherited) {
		isCredential := slices.Contains(clusterVariables, name) || name == "CONCH_CONFIG"
		if slices.Contains(inheritedVariables, name) || strings.HasPrefix(name, "LC_") || (isCredential && !user.IsOther()) {
			env[name] = value
		}
	}
	return env
}

// sendmailPath returns the value of PATH in which a job's sendmail is searched; see mailAccount.
func (f *crontabFile) sendmailPath(job *crontab.Job) string {
	getenv := f.getenv(job)
	if job.User != "" {
		if user, _ := child.LookupUser(job.User); !user.IsOther() { // CheckUser reports the error.
			getenv = f.app.Getenv
		}
	}
	path, _ := getenv("PATH")
	return path
}

// CheckUser implements crontab.Machine.
func (f *crontabFile) CheckUser(name string) error {
	_, err := child.LookupUser(name)
	return err
}

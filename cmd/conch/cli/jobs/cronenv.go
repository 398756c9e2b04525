package jobs

import (
	"maps"
	"os/user"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// jobEnvironment returns the environment of a job's calls: that of this process, its connection flags, and the file's variables.
// CONCH_URL keeps its token, because a call can outlive this process. The call hides the token from the job's command.
func jobEnvironment(a *app.App, job *crontab.Job) []string {
	return newCallEnvironment(app.CallEnvironment(a)).with(callVariables(job))
}

// processEnvironment is jobEnvironment with the job's line, and the variables that cron sets: SHELL, and LOGNAME if the user has a name.
func processEnvironment(a *app.App, job *crontab.Job) []string {
	withDefaults := *job
	withDefaults.Variables = append(slices.Clip(job.Variables), "SHELL="+job.Shell(), app.CronInputVariable+"="+packLine(job))
	if name := ownUserName(); name != "" && job.User == "" {
		withDefaults.Variables = append(withDefaults.Variables, "LOGNAME="+name)
	}
	return jobEnvironment(a, &withDefaults)
}

// ownUserName returns the name of this process's user, or "" if that user has none.
func ownUserName() string {
	if self, err := user.Current(); err == nil {
		return self.Username
	}
	return ""
}

// callEnvironment maps the names of variables to their values.
type callEnvironment map[string]string

func newCallEnvironment(entries []string) callEnvironment {
	env := callEnvironment{}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	return env
}

// with applies the variables of a crontab, and returns all NAME=VALUE entries.
func (env callEnvironment) with(variables []string) (entries []string) {
	for _, entry := range variables {
		name, value, _ := strings.Cut(entry, "=")
		env.override(name, value)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		entries = append(entries, name+"="+env[name])
	}
	return entries
}

// override sets a variable of the crontab. In a crontab the later setting wins, although a URL otherwise takes precedence. Without
// this rule, a job with its own credential file would run with the token of the scheduler.
func (env callEnvironment) override(name, value string) {
	if name == clusterurl.EndpointsVariable && clusterurl.Is(value) {
		name = clusterurl.Variable
	}
	switch {
	case name == clusterurl.Variable && value != "":
		delete(env, clusterurl.EndpointsVariable)
	case name == app.CredentialVariable:
		env.editURL(func(u *clusterurl.URL) { u.Token = "" })
	case name == app.CellVariable:
		env.editURL(func(u *clusterurl.URL) { u.Cell = "" })
	}
	env[name] = value
}

// editURL changes CONCH_URL. It leaves an invalid URL alone, so that the call reports the error.
func (env callEnvironment) editURL(edit func(*clusterurl.URL)) {
	if u, err := clusterurl.Parse(env[clusterurl.Variable]); err == nil {
		edit(&u)
		env[clusterurl.Variable] = u.Text()
	}
}

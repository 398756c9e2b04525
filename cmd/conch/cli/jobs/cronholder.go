package jobs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// This file has what is special about the calls of a named crontab. They all use the scheduler's connection, because each call checks
// the crontab's lock.

// The hidden flags of conch once for those calls.
const (
	cronCrontabFlag   = "cron-crontab"   // the value of --crontab-name
	cronHolderFlag    = "cron-holder"    // the fencing token of the crontab's lock, or 0 for conch cron --run
	cronVariablesFlag = "cron-variables" // the NAME=VALUE entries for the command, as lines in the flag's variable
)

// connectionFlags are the flags that choose the cluster and the identity.
var connectionFlags = []string{"endpoints", "cell", "credential-file", "cacert", "cert", "key", "insecure"}

// clusterVariables belong to one cluster, so a command with another CONCH_URL inherits none of them.
var clusterVariables = []string{
	clusterurl.Variable, clusterurl.EndpointsVariable, app.CellVariable, app.CredentialVariable,
	"CONCH_CACERT", "CONCH_CERT", "CONCH_KEY", "CONCH_TLS_KEY", "CONCH_INSECURE",
}

// connectionVariables are all variables that can change how a call connects.
var connectionVariables = append([]string{
	app.SecretVariable, "CONCH_SECRET_FILE", "CONCH_CONFIG", "CONCH_LISTEN_CLIENT", "CONCH_ADVERTISE_CLIENT",
	"HOME", "XDG_CONFIG_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR",
}, clusterVariables...)

func (r *onceOptions) addCronHolderFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&r.Crontab, cronCrontabFlag, "", "set by conch cron")
	f.Uint64Var(&r.HolderToken, cronHolderFlag, 0, "set by conch cron")
	f.Func(cronVariablesFlag, "set by conch cron", func(value string) error {
		r.commandVariables = strings.Split(value, "\n")
		return nil
	})
	f.StringVar(&r.userName, cronUserFlag, "", "set by conch cron")
	app.SetEnvVarName(f, cronVariablesFlag, app.CronVariablesVariable)
	for _, name := range []string{cronCrontabFlag, cronHolderFlag, cronVariablesFlag, cronUserFlag} {
		f.Lookup(name).Hidden = true
	}
}

// cronHolderArgs returns the arguments that tie a call to its named crontab.
func cronHolderArgs(job *crontab.Job) []string {
	if job.Crontab == "" {
		return nil
	}
	return []string{
		"--" + cronCrontabFlag + "=" + job.Crontab, fmt.Sprintf("--%s=%d", cronHolderFlag, job.HolderToken),
		"--" + cronUserFlag + "=" + job.User,
	}
}

// callVariables returns the file's variables as a job's call gets them. TZ and the connection variables of a named crontab are wrapped in
// one variable, which the call unwraps for the command. For a line with a user, all variables are wrapped, and the call gets only a few.
// Of a variable that the command inherits from the call, only the name is wrapped, so that the machine's files do not override it.
func callVariables(job *crontab.Job) (entries []string) {
	if job.Crontab == "" {
		return job.Variables
	}
	var forCommand []string
	for _, entry := range job.Variables {
		name, _, _ := strings.Cut(entry, "=")
		isOnlyForCommand := name == "TZ" || slices.Contains(connectionVariables, name)
		if isOnlyForCommand || (job.User != "" && name != app.CronInputVariable) {
			forCommand = append(forCommand, entry)
		} else {
			forCommand = append(forCommand, name)
		}
		if !isOnlyForCommand && (job.User == "" || isCallSetting(name)) {
			entries = append(entries, entry)
		}
	}
	return append(entries, app.CronVariablesVariable+"="+strings.Join(forCommand, "\n")) // A line of a crontab has no newline.
}

// checkOwnConnection returns an error if a line of a named crontab has a connection flag. call has parsed only the line's flags.
func checkOwnConnection(call *app.App, job *crontab.Job) error {
	for _, name := range connectionFlags {
		if job.Crontab != "" && call.Cmd.Flags().Changed(name) {
			return fmt.Errorf("remove --%s: with --crontab-name, all lines use the connection of conch cron", name)
		}
	}
	return nil
}

// newProgram returns the settings of a call, whose command also gets the machine's variables and those that callVariables has wrapped.
func (r *onceOptions) newProgram(a *app.App) *run.Program {
	program := runopts.NewProgram(a)
	if r.Crontab == "" {
		return program
	}
	program.Environment = func(exclude []string, extra ...string) []string {
		inherited := a.ChildEnvironment(exclude)
		env := newCallEnvironment(inherited)
		if r.User != nil {
			env = userEnvironment(r.User, inherited)
		}
		variables := withMachineVariables(r.commandVariables, machineEnvironmentFiles)
		if slices.ContainsFunc(variables, setsURL) {
			for _, name := range clusterVariables {
				delete(env, name)
			}
		}
		return env.with(slices.Concat(variables, extra))
	}
	return program
}

// setsURL reports whether a NAME=VALUE entry gives the URL of a cluster.
func setsURL(entry string) bool {
	name, value, _ := strings.Cut(entry, "=")
	return (name == clusterurl.Variable || name == clusterurl.EndpointsVariable) && clusterurl.Is(value)
}

// locker returns the lock of a named crontab, or nil if name is empty.
func (c *cronConnector) locker(name string) crontab.Locker {
	if name == "" {
		return nil
	}
	connect := func() (crontab.Connection, error) { return c.connect(&crontab.Job{Crontab: name}) }
	return crontab.SessionLocker{Crontab: name, Labels: app.ProcessLabels(nil, false), Connect: connect}
}

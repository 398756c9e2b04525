package app

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/supervisor"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// tlsKeyVariable passes --key to child commands. CONCH_KEY cannot do that, because it holds the changed key whenever
// EventVariable is set.
const (
	tlsKeyVariable = "CONCH_TLS_KEY"
	EventVariable  = "CONCH_EVENT"

	CredentialVariable = "CONCH_CREDENTIAL_FILE"
	CellVariable       = "CONCH_CELL"

	// CronInputVariable passes a job's command and standard input from conch cron to its call. The input may be a password, and all
	// users can read a process's arguments.
	CronInputVariable = "CONCH_CRON_INPUT"
	// CronVariablesVariable passes the variables that only a job's command may see in the same way.
	CronVariablesVariable = "CONCH_CRON_VARIABLES"
)

// EventVariables returns the names of the environment variables that describe a change to the command of conch kv watch.
func EventVariables() []string {
	return []string{EventVariable, "CONCH_KEY", "CONCH_VALUE", "CONCH_PREV_VALUE", "CONCH_REVISION"}
}

// The variables in which the command of conch jobs notify gets the subject of its message.
const (
	JobVariable      = "CONCH_JOB"
	JobStateVariable = "CONCH_JOB_STATE"
)

// cellVariables returns the entry that passes the cell to a child command, unless the child would select that cell by default.
func cellVariables(g *GlobalFlags) []string {
	if g.Cell == DefaultCell && !g.cellInFile {
		return nil
	}
	return []string{CellVariable + "=" + g.Cell}
}

// securityVariables returns the entries that pass the configuration file, and the flags for TLS and authentication, to a child command.
// File paths are absolute, so they work from any directory.
func securityVariables(a *App) (own []string) {
	g := &a.Global
	configFile, _ := a.Getenv(configVariable)
	for _, file := range []struct{ variable, path string }{
		{"CONCH_CACERT", g.CACert}, {"CONCH_CERT", g.Cert}, {tlsKeyVariable, g.Key}, {CredentialVariable, g.CredentialFile},
		{configVariable, configFile},
	} {
		if file.path == "" {
			continue
		}
		if path, err := filepath.Abs(file.path); err == nil {
			file.path = path
		}
		own = append(own, file.variable+"="+file.path)
	}
	if g.Insecure {
		own = append(own, "CONCH_INSECURE=true")
	}
	return own
}

// EndpointsVariable returns the NAME=VALUE entry that passes --endpoints to a child command.
func EndpointsVariable(a *App) string {
	return "CONCH_ENDPOINTS=" + strings.Join(a.Global.Endpoints, ",")
}

// ChildEnvironment returns the environment for a command that conch runs. It starts with this process's environment, and removes
// the variables named in not, which may describe an outer command. It then adds own (KEY=value entries) and the connection
// settings, so that nested clients reach the same cluster. The result has neither an access token nor the cluster secret.
func (a *App) ChildEnvironment(not []string, own ...string) []string {
	own = slices.Concat(own, []string{EndpointsVariable(a)}, cellVariables(&a.Global), securityVariables(a))
	u := a.Global.URL()
	if u != nil {
		own = append(own, clusterurl.Variable+"="+u.String())
	}
	if u != nil && u.Token != "" {
		if path, err := a.tokenFile.pathFor(u.Token); err != nil {
			Warn(a, "cannot pass the access token of CONCH_URL to the command: %v", err)
		} else {
			own = append(own, CredentialVariable+"="+path)
		}
	}
	return environmentWith(a, not, own)
}

// BypassSupervisor keeps the sessions of this process from an enclosing conch supervise, but not those of its command. After a death, only
// the command's guard has seen whether work may continue.
func BypassSupervisor(a *App) {
	if _, ok := a.Getenv(supervisor.Variable); ok {
		inherited := a.Environ()
		a.Environ = func() []string { return slices.Clone(inherited) }
		_ = os.Unsetenv(supervisor.Variable) // The name is valid.
	}
}

// CallEnvironment returns the environment for another conch process that connects with the settings of this process. Unlike
// ChildEnvironment, it leaves the token in CONCH_URL, and lets the process look for the local node, which may start later.
func CallEnvironment(a *App) []string {
	own, u := securityVariables(a), a.Global.URL()
	switch {
	case u != nil:
		own = append(own, clusterurl.Variable+"="+u.Text())
	case IsFlagSet(a.Cmd, "endpoints"):
		own = append(own, EndpointsVariable(a))
	}
	// The cell of a URL must not outlast the URL, which a crontab can replace.
	if a.Global.Cell == DefaultCell || flagSource(a.Cmd.Flags().Lookup("cell")) != clusterurl.Variable {
		own = append(own, cellVariables(&a.Global)...)
	}
	return environmentWith(a, []string{clusterurl.EndpointsVariable}, own)
}

// environmentWith returns this process's environment without its connection settings and the variables named in not, followed by own.
func environmentWith(a *App, not, own []string) []string {
	drop := map[string]bool{
		CellVariable:          true,
		"CONCH_CACERT":        true,
		"CONCH_CERT":          true,
		"CONCH_KEY":           a.Global.inNodeEnvironment, // the key of the node's certificate
		tlsKeyVariable:        true,
		CredentialVariable:    true,
		CronInputVariable:     true,
		CronVariablesVariable: true,
		"CONCH_INSECURE":      true,
	}
	for _, name := range not {
		drop[name] = true
	}
	for _, kv := range own {
		name, _, _ := strings.Cut(kv, "=")
		drop[name] = true
	}
	var env []string
	for _, kv := range withoutSecrets(a.Environ()) {
		if name, _, _ := strings.Cut(kv, "="); !drop[name] {
			env = append(env, kv)
		}
	}
	return append(env, own...)
}

// WithEnvironment returns an App without flags that sees the given NAME=VALUE entries, as a child command would. It can connect to a
// cell, and logs to the same stream as a.
func WithEnvironment(a *App, env []string) *App {
	getenv := func(name string) (string, bool) {
		for _, entry := range env {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				return value, true
			}
		}
		return "", false
	}
	return &App{
		Err: a.Err, ErrJournal: a.ErrJournal, Now: a.Now, Zone: a.Zone, Quiet: a.Quiet,
		Getenv: getenv, Environ: func() []string { return env },
		Dial: a.Dial, DefaultConfigFile: a.DefaultConfigFile, interfaceAddrs: a.interfaceAddrs,
		ConfigDir: func() (string, error) { return userConfigDir(getenv) },
	}
}

// userConfigDir is os.UserConfigDir for another environment on a Unix system.
func userConfigDir(getenv func(string) (string, bool)) (string, error) {
	home, _ := getenv("HOME")
	dir, _ := getenv("XDG_CONFIG_HOME")
	switch {
	case dir != "" && runtime.GOOS != "darwin":
		return dir, nil
	case home == "":
		return "", errors.New("$HOME is not defined")
	case runtime.GOOS == "darwin":
		return filepath.Join(home, "Library", "Application Support"), nil
	}
	return filepath.Join(home, ".config"), nil
}

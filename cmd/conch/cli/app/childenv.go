package app

import (
	"errors"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// tlsKeyVariable passes --key to child commands. CONCH_KEY cannot do that, because it holds the changed key whenever
// EventVariable is set.
const (
	tlsKeyVariable = "CONCH_TLS_KEY"
	EventVariable  = "CONCH_EVENT"

	CredentialVariable = "CONCH_CREDENTIAL_FILE"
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

// clusterVariables returns the environment variables that let nested conch commands reach the same cluster. File paths are
// absolute, so they work from any directory.
func clusterVariables(a *App) []string {
	g := a.Global
	own := []string{EndpointsVariable(a)}
	if g.Cell != DefaultCell || g.cellInFile {
		own = append(own, "CONCH_CELL="+g.Cell)
	}
	for _, file := range []struct{ variable, path string }{
		{"CONCH_CACERT", g.CACert}, {"CONCH_CERT", g.Cert}, {tlsKeyVariable, g.Key}, {CredentialVariable, g.CredentialFile},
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
// settings.
func (a *App) ChildEnvironment(not []string, own ...string) []string {
	own = slices.Concat(own, clusterVariables(a))
	drop := map[string]bool{
		"CONCH_CELL":       true,
		"CONCH_CACERT":     true,
		"CONCH_CERT":       true,
		"CONCH_KEY":        a.Global.preferSocket, // the key of an ignored node certificate
		tlsKeyVariable:     true,
		CredentialVariable: true,
		"CONCH_INSECURE":   true,
	}
	for _, name := range not {
		drop[name] = true
	}
	for _, kv := range own {
		name, _, _ := strings.Cut(kv, "=")
		drop[name] = true
	}
	var env []string
	for _, kv := range a.Environ() {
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

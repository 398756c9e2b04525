package app

import (
	"path/filepath"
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

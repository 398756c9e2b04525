package app

import (
	"crypto/tls"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// applyURL reads CONCH_URL, after the other variables have set their flags. Each part of the URL overrides its variable, and is
// itself overridden by a flag on the command line.
func applyURL(a *App, cmd *cobra.Command) error {
	if ScopeOf(cmd) == ScopeServer {
		return nil
	}
	u, err := clusterurl.FromEnvironment(func(name string) string {
		value, _ := a.Getenv(name)
		return value
	})
	if err != nil {
		return UsageErrorf("%v", err)
	}
	if u == nil {
		return nil
	}
	g := &a.Global
	g.usesURL = true
	if !IsOnCommandLine(cmd, "endpoints") {
		if err := u.CheckEndpoints(g.Endpoints); err != nil && IsFlagSet(cmd, "endpoints") {
			return UsageErrorf("%v", err)
		}
		g.Endpoints = u.Endpoints
		SetSource(cmd.Flags().Lookup("endpoints"), clusterurl.Variable)
	}
	if u.Cell != "" && !IsOnCommandLine(cmd, "cell") {
		g.Cell = u.Cell
		SetSource(cmd.Flags().Lookup("cell"), clusterurl.Variable)
	}
	if u.Key != "" && !IsOnCommandLine(cmd, "cacert") {
		g.clusterKey, g.CACert = u.Key, ""
	}
	if u.Token != "" && !IsOnCommandLine(cmd, "credential-file") {
		g.token, g.CredentialFile = u.Token, ""
	}
	return nil
}

// URL returns the effective settings as a URL, with the token of CONCH_URL if that token is in use. It returns nil if the command
// has neither a CONCH_URL nor a cluster key.
func (g *GlobalFlags) URL() *clusterurl.URL {
	if !g.usesURL && g.clusterKey == "" {
		return nil
	}
	return &clusterurl.URL{Key: g.clusterKey, Token: g.urlToken(), Cell: g.Cell, Endpoints: g.Endpoints}
}

// urlToken returns the token of CONCH_URL, unless the command has selected a credential file.
func (g *GlobalFlags) urlToken() string {
	if g.CredentialFile != "" {
		return ""
	}
	return g.token
}

// trustClusterKey makes the TLS configurations of secure verify the nodes with a cluster key.
func trustClusterKey(secure func() *tls.Config, key string) (func() *tls.Config, error) {
	trust, err := clusterurl.TLS(key)
	if err != nil {
		return nil, err
	}
	return func() *tls.Config {
		cfg := secure().Clone()
		cfg.RootCAs, cfg.ServerName, cfg.CurvePreferences = trust.RootCAs, trust.ServerName, trust.CurvePreferences
		return cfg
	}, nil
}

// withoutSecrets returns an environment without CONCH_SECRET and CONCH_SECRET_FILE, and without the variables that hold a URL.
func withoutSecrets(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		name, value, _ := strings.Cut(entry, "=")
		return name == SecretVariable || name == secretFileVariable || name == clusterurl.Variable ||
			(name == clusterurl.EndpointsVariable && clusterurl.Is(value))
	})
}

package app

import (
	"crypto/tls"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/internal/secretfile"
	"github.com/conch-lock/conch/sdk"
)

// UseSecretAsCredential makes an administrative command prove the cluster secret, if the command has explicit endpoints, the secret in
// its environment, and no other credential. This is decided once, so a rejected credential never falls back to the secret.
func UseSecretAsCredential(a *App, cmd *cobra.Command) {
	g := &a.Global
	text, _ := a.Getenv(SecretVariable)
	hasSecret := text != "" || secretFileFromEnvironment(a) != ""
	// While an open cluster is being secured, a node's environment has the secret, although other nodes have no TLS yet.
	wantsPlainText := g.Insecure && g.CACert == "" && g.URL() == nil
	g.provesSecret = IsFlagSet(cmd, "endpoints") && hasSecret && !hasCredential(a) && !wantsPlainText
}

func hasCredential(a *App) bool {
	return a.Global.token != "" || a.Global.Cert != "" || a.credentialFile() != ""
}

// ConfigForOtherNodes is ClientConfig for an administrative command that asks each node. A command that is the administrator only through
// the local node's Unix socket proves that node's cluster secret to the others.
func ConfigForOtherNodes(a *App) (sdk.Config, error) {
	cfg, err := a.ClientConfig()
	if err != nil || hasCredential(a) || a.Global.clusterKey == "" || LocalSocketDir(a) == "" {
		return cfg, err
	}
	secret, _ := LocalClusterSecret(a) // Without the secret, the other nodes' denial asks for a URL.
	if secret == nil {
		return cfg, nil
	}
	proof, err := secret.ProofConfig()
	cfg.GetTLS = func() *tls.Config { return proof }
	return cfg, err
}

// ProvesSecret reports whether the command's credential is the cluster secret.
func (g *GlobalFlags) ProvesSecret() bool { return g.provesSecret }

func secretFileFromEnvironment(a *App) string {
	file, _ := a.Getenv(secretFileVariable)
	return strings.TrimSuffix(file, "\r")
}

// secretProof holds the TLS configuration from the last valid version of the cluster secret.
type secretProof struct {
	mu        sync.Mutex
	config    *tls.Config
	complaint string // the last error that was printed
}

// secretProofTLS returns a function that provides the TLS configuration that proves the secret. The function rereads a regular file for
// each connection, so that scheduled backups continue after a rotation. A pipe is read only once.
func secretProofTLS(a *App) (func() *tls.Config, error) {
	p := &a.secretProof
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.config == nil {
		if err := p.load(a); err != nil {
			return nil, err
		}
	}
	return func() *tls.Config {
		p.mu.Lock()
		defer p.mu.Unlock()
		if info, err := os.Stat(secretFileFromEnvironment(a)); err != nil || !info.Mode().IsRegular() {
			return p.config
		}
		if err := p.load(a); err != nil && err.Error() != p.complaint {
			p.complaint = err.Error()
			Warn(a, "%v; still using the previous secret", err)
		}
		return p.config
	}, nil
}

// load reads the secret. The caller holds mu.
func (p *secretProof) load(a *App) error {
	file := secretFileFromEnvironment(a)
	if err := secretfile.CheckPrivate(file); err != nil {
		return UsageErrorf("%s: %v", secretFileVariable, err)
	}
	secret, err := ReadClusterSecret(a, a.Cmd, file)
	if err != nil {
		return err
	}
	config, err := secret.ProofConfig()
	if err == nil {
		p.config = config
	}
	return err
}

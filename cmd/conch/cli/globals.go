package cli

import (
	"context"
	"crypto/tls"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/sdk"
)

const (
	defaultEndpoint = "127.0.0.1:7654"
	defaultCell     = "default"
)

// globalFlags holds the flags that every command accepts.
type globalFlags struct {
	endpoints []string
	timeout   time.Duration
	output    string
	cacert    string
	cert, key string
	cell      string
	// cellInFile is set if the configuration file names a cell, even if --cell or CONCH_CELL overrides that cell.
	cellInFile bool

	credentialFile string // the value of --credential-file
	insecure       bool

	httpsFlags []string // the names of the flags whose address starts with https://
}

func (g *globalFlags) register(flags *pflag.FlagSet) {
	flags.StringSliceVar(&g.endpoints, "endpoints", []string{defaultEndpoint}, "comma-separated `HOST:PORT` client addresses of the nodes")
	flags.DurationVar(&g.timeout, "timeout", 5*time.Second, "timeout for reaching the cluster")
	flags.StringVarP(&g.output, "output", "o", "text", "output `FORMAT`: text or json")
	flags.StringVar(&g.cacert, "cacert", "", "CA certificate `FILE` for verifying servers; enables TLS")
	flags.StringVar(&g.cert, "cert", "", "TLS certificate `FILE`; requires --key")
	flags.StringVar(&g.key, "key", "", "private key `FILE` for --cert")
	flags.StringVar(&g.credentialFile, "credential-file", "", "`FILE` that contains the access token")
	flags.BoolVar(&g.insecure, "insecure", false, "clients: allow sending the access token without TLS; nodes: hide the warning that authentication is disabled")
	flags.StringVar(&g.cell, "cell", defaultCell, "`NAME` of the cell, an independent Raft group in the cluster")
	markAddresses(flags, "endpoints")
	normalizeWith(flags, normalizeKeyword, "output")
}

// check validates the global flags.
func (g *globalFlags) check() error {
	if g.output != "text" && g.output != "json" {
		value := g.output
		g.output = "text"
		return usageErrorf("--output must be text or json, got %q", value)
	}
	if g.timeout <= 0 {
		return usageErrorf("--timeout must be positive, such as 5s, got %v", g.timeout)
	}
	if g.cell == "" {
		return usageErrorf("--cell must not be empty")
	}
	if len(g.endpoints) == 0 {
		return usageErrorf("--endpoints must list at least one HOST:PORT")
	}
	for _, e := range g.endpoints {
		if err := config.CheckAddress("--endpoints", e); err != nil {
			return exitWith(exitUsage, &usageError{err.Error()})
		}
	}
	if (g.cert == "") != (g.key == "") {
		return usageErrorf("--cert and --key must be used together, got --cert %q and --key %q", g.cert, g.key)
	}
	return nil
}

// certificateFiles returns the files given by --cert, --key and --cacert.
func (g *globalFlags) certificateFiles() certificates.Files {
	return certificates.Files{
		Cert: certificates.File{Flag: "--cert", Path: g.cert}, Key: certificates.File{Flag: "--key", Path: g.key},
		RootCAs: certificates.File{Flag: "--cacert", Path: g.cacert},
	}
}

// clientTLS returns a function that provides the client's TLS configuration, or nil if TLS is off. The function rereads the
// certificate files for each connection, because a command may hold its lock for days.
func (a *App) clientTLS() (func() *tls.Config, error) {
	g := a.global
	if g.cacert == "" && g.cert == "" {
		if slices.Contains(g.httpsFlags, "endpoints") {
			return nil, usageErrorf("--endpoints with https:// requires --cacert FILE, the CA certificate for verifying servers")
		}
		return nil, nil
	}
	set, err := openCertificates(g.certificateFiles())
	if err != nil {
		return nil, err
	}
	var complaint atomic.Value
	return func() *tls.Config {
		if _, err := set.Reload(); err != nil && complaint.Swap(err.Error()) != err.Error() {
			a.notify("%v; still using the previous certificates", err)
		}
		return set.ClientConfig()
	}, nil
}

// connect dials the cell within --timeout.
func (a *App) connect(ctx context.Context) (*sdk.Client, error) {
	cfg, err := a.clientConfig()
	if err != nil {
		return nil, err
	}
	return a.dial(ctx, cfg)
}

// clientConfig builds the SDK client's configuration from the global flags.
func (a *App) clientConfig() (sdk.Config, error) {
	secure, err := a.clientTLS()
	if err != nil {
		return sdk.Config{}, err
	}
	file := a.credentialFile()
	return sdk.Config{
		Endpoints: a.global.endpoints, Cell: a.global.cell, GetTLS: secure,
		CredentialFile: file, GetCredential: a.ssoTokenSource(file), PlainCredential: a.global.insecure,
		CredentialExpires: a.warnOfExpiry, Operator: operatorName(), DialTimeout: a.global.timeout,
	}, nil
}

// withClient connects to the cell and calls f with the client, all within --timeout.
func (a *App) withClient(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.global.timeout)
	defer cancel()
	c, err := a.connectPreferringSocket(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c)
}

package app

import (
	"context"
	"crypto/tls"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/sdk"
)

// These are the defaults of --endpoints and --cell.
const (
	DefaultEndpoint = "127.0.0.1:7654"
	DefaultCell     = "default"
)

// GlobalFlags holds the flags that every command accepts.
type GlobalFlags struct {
	Endpoints []string
	Timeout   time.Duration
	Output    string
	CACert    string
	Cert, Key string
	Cell      string
	// cellInFile is set if the configuration file names a cell, even if --cell or CONCH_CELL overrides that cell.
	cellInFile bool

	CredentialFile string // the value of --credential-file
	Insecure       bool

	// usesURL is set if the command has a CONCH_URL. clusterKey and token are its parts, unless a flag overrides them. On a node,
	// clusterKey can also come from the cluster secret.
	usesURL           bool
	clusterKey, token string
	// provesSecret is set if the cluster secret is the command's credential; see UseSecretAsCredential.
	provesSecret bool

	httpsFlags []string // the names of the flags whose address starts with https://

	// inNodeEnvironment is set if CONCH_CERT is the local node's own certificate; see handleNodeCertificate.
	inNodeEnvironment bool
	// pipedCredential reads the file pipePath, if that is a pipe. Check sets both, and conch logout changes CredentialFile later.
	pipedCredential func() (string, error)
	pipePath        string
}

// Register adds the global flags to a flag set.
func (g *GlobalFlags) Register(flags *pflag.FlagSet) {
	flags.StringSliceVar(&g.Endpoints, "endpoints", []string{DefaultEndpoint}, "comma-separated `HOST:PORT` client addresses of the nodes")
	flags.DurationVar(&g.Timeout, "timeout", 5*time.Second, "timeout for reaching the cluster")
	flags.StringVarP(&g.Output, "output", "o", "text", "output `FORMAT`: text or json")
	flags.StringVar(&g.CACert, "cacert", "", "CA certificate `FILE` for verifying servers; enables TLS")
	flags.StringVar(&g.Cert, "cert", "", "TLS certificate `FILE`; requires --key")
	flags.StringVar(&g.Key, "key", "", "private key `FILE` for --cert")
	flags.StringVar(&g.CredentialFile, "credential-file", "", "`FILE` that contains the access token")
	flags.BoolVar(&g.Insecure, "insecure", false,
		"clients: allow sending the access token without TLS; nodes: serve other machines without TLS or authentication")
	flags.StringVar(&g.Cell, "cell", DefaultCell, "`NAME` of the cell, an independent Raft group in the cluster")
	MarkAddresses(flags, "endpoints")
	NormalizeWith(flags, NormalizeKeyword, "output")
	DeclareAllVariables(flags)
}

// Check validates the global flags.
func (g *GlobalFlags) Check() error {
	if g.Output != "text" && g.Output != "json" {
		value := g.Output
		g.Output = "text"
		return UsageErrorf("--output must be text or json, got %q", value)
	}
	if g.Timeout <= 0 {
		return UsageErrorf("--timeout must be positive, such as 5s, got %v", g.Timeout)
	}
	if g.Cell == "" {
		return UsageErrorf("--cell must not be empty")
	}
	if len(g.Endpoints) == 0 {
		return UsageErrorf("--endpoints must list at least one HOST:PORT")
	}
	for _, e := range g.Endpoints {
		if err := config.CheckAddress("--endpoints", e); err != nil {
			return UsageErrorf("%v", err)
		}
	}
	if (g.Cert == "") != (g.Key == "") {
		return UsageErrorf("--cert and --key must be used together, got --cert %q and --key %q", g.Cert, g.Key)
	}
	g.pipePath, g.pipedCredential = g.CredentialFile, pipedCredentialSource(g.CredentialFile)
	return nil
}

// certificateFiles returns the files given by --cert, --key and --cacert.
func (g *GlobalFlags) certificateFiles() certificates.Files {
	return certificates.Files{
		Cert: certificates.File{Flag: "--cert", Path: g.Cert}, Key: certificates.File{Flag: "--key", Path: g.Key},
		RootCAs: certificates.File{Flag: "--cacert", Path: g.CACert},
	}
}

// ClientTLS returns a function that provides the client's TLS configuration, or nil if TLS is off. The function rereads the
// certificate files for each connection, because a command may hold its lock for days.
func (a *App) ClientTLS() (func() *tls.Config, error) {
	g := a.Global
	if g.provesSecret {
		return secretProofTLS(a)
	}
	if g.CACert == "" && g.Cert == "" && g.URL() == nil {
		if slices.Contains(g.httpsFlags, "endpoints") {
			return nil, UsageErrorf("--endpoints with https:// requires --cacert FILE, the CA certificate for verifying servers")
		}
		return nil, nil
	}
	set, err := OpenCertificates(g.certificateFiles())
	if err != nil {
		return nil, err
	}
	var complaint atomic.Value
	secure := func() *tls.Config {
		if _, err := set.Reload(); err != nil && complaint.Swap(err.Error()) != err.Error() {
			Warn(a, "%v; still using the previous certificates", err)
		}
		return set.ClientConfig()
	}
	if g.clusterKey != "" {
		return trustClusterKey(secure, g.clusterKey)
	}
	return secure, nil
}

// Connect dials the cell within --timeout. Without --endpoints, it first tries the Unix socket in the local node's data directory,
// which works regardless of the node's addresses and certificates, and needs no credential.
func (a *App) Connect(ctx context.Context) (*sdk.Client, error) {
	if c := ConnectToLocalSocket(ctx, a); c != nil {
		return c, nil
	}
	cfg, err := a.ClientConfig()
	if err != nil {
		return nil, err
	}
	return a.Dial(ctx, cfg)
}

// ClientConfig builds the SDK client's configuration from the global flags.
func (a *App) ClientConfig() (sdk.Config, error) {
	secure, err := a.ClientTLS()
	if err != nil {
		return sdk.Config{}, err
	}
	file, source := a.credentialFile(), a.Global.pipedCredential
	if source == nil || file != a.Global.pipePath {
		source = ssoTokenSource(a, file)
	}
	if token := a.Global.urlToken(); token != "" {
		source = func() (string, error) { return token, nil }
	}
	return sdk.Config{
		Endpoints: a.Global.Endpoints, Cell: a.Global.Cell, GetTLS: secure,
		CredentialFile: file, GetCredential: source, PlainCredential: a.Global.Insecure,
		CredentialExpires: a.warnOfExpiry, Operator: OperatorName(), DialTimeout: a.Global.Timeout,
		Slog: slog.New(slog.DiscardHandler), // The commands report a lost lock themselves.
	}, nil
}

// WithClient connects to the cell and calls f with the client, all within --timeout.
func (a *App) WithClient(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c)
}

// ConnectOnFirstUse returns a client that connects with its first request, within --timeout.
func (a *App) ConnectOnFirstUse(ctx context.Context) (*sdk.Client, error) {
	cfg, err := a.ClientConfig()
	if err != nil {
		return nil, err
	}
	cfg.ConnectOnFirstUse = true
	return a.Dial(ctx, cfg)
}

// OpenCertificates loads certificate files, and reports a failure as a usage error.
func OpenCertificates(files certificates.Files) (*certificates.Set, error) {
	set, err := certificates.Open(files)
	if err != nil {
		return nil, UsageErrorf("%v", err)
	}
	return set, nil
}

package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/internal/shellcmd"
)

const (
	// maxDevNodes limits --nodes, because a cluster in one process has no use for more nodes.
	maxDevNodes = 9
	// peerPortOffset is added to a node's client port to get its peer port in conch dev.
	peerPortOffset = 100
)

type devOptions struct {
	frontends  config.Frontends
	nodes      int
	dataDir    string
	listen     string
	allowHosts []string
	origins    []string
	logLevel   string
}

// DevCommand returns the command conch dev.
func DevCommand() *cobra.Command {
	r := devOptions{}
	c := &cobra.Command{
		Use: "dev", Short: "Run a local cluster in one process, for development and tests",
		Annotations: app.Traits{Scope: app.ScopeServer}.Annotations(),
		Long: `Runs a complete cluster in one process until SIGINT or SIGTERM. Prints "ready ENDPOINTS" on standard
output when the cluster accepts lock requests.

The nodes use consecutive client ports, starting at --listen. Each peer port is the client port plus
100. If the port in --listen is 0, the operating system chooses the ports. An address other than
loopback needs --insecure.

By default the data is stored in a temporary directory that is removed on exit. Use --data-dir to keep
the data across restarts.

The cluster keeps running when its terminal is closed. Stop it with SIGTERM.`,
		Example: `  conch dev
  conch dev --nodes 1 --listen 127.0.0.1:0
  conch dev --data-dir ./conch-data`,
		Args: app.ExactArgs(),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
			return runDevCluster(ctx, a, r)
		}),
	}
	f := c.Flags()
	f.IntVar(&r.nodes, "nodes", 3, "number of nodes")
	f.StringVar(&r.dataDir, "data-dir", "", "keep the data in this `DIRECTORY` (default: a temporary directory)")
	f.StringVar(&r.listen, "listen", app.DefaultEndpoint, "`HOST:PORT` client address of the first node")
	f.StringSliceVar(&r.allowHosts, config.KeyAllowHost, nil, allowHostUsage)
	f.StringSliceVar(&r.origins, config.KeyAllowOrigin, nil, allowOriginUsage)
	addFrontendFlags(f, &r.frontends)
	f.StringVar(&r.logLevel, config.KeyLogLevel, "warn", "log `LEVEL`: debug, info, warn or error")
	app.MarkAddresses(f, "listen", config.KeyAllowHost)
	app.NormalizeWith(f, normalizeLogLevel, config.KeyLogLevel)
	app.DeclareAllVariables(c.Flags())
	return c
}

// runDevCluster runs the development cluster until a signal stops it.
func runDevCluster(ctx context.Context, a *app.App, r devOptions) error {
	if err := r.frontends.Check(); err != nil {
		return err
	}
	h := host.New(ctx, a.StartNode)
	defer h.Close()
	app.IgnoreSIGPIPE()
	secure, err := a.Global.ServerTLS(config.Serve{}, nil, r.nodes > 1)
	if err != nil {
		return err
	}
	specs, err := r.listenForNodes(a.Global.Insecure)
	defer closeListeners(specs) // close the listeners of nodes that were never started
	if err != nil {
		return err
	}
	if r.dataDir == "" {
		r.dataDir, err = os.MkdirTemp("", "conch-dev-")
		if err != nil {
			return fmt.Errorf("dev: cannot create a temporary directory: %w", err)
		}
		defer os.RemoveAll(r.dataDir)
	}
	if err := recordOrCheckNodeCount(r.dataDir, r.nodes); err != nil {
		return err
	}
	log := logWriter(a, "text")
	for i := range specs {
		specs[i].DataDir = filepath.Join(r.dataDir, specs[i].Name)
		specs[i].TLS, specs[i].Insecure, specs[i].Version, specs[i].Log = secure, a.Global.Insecure, a.Version, log
		if err := specs[i].Check(); err != nil {
			return err
		}
	}
	h.Ready = func(endpoints []string) {
		printReady(a, endpoints)
		if a.ErrTerminal {
			a.Notify("to open the web UI, run %s", shellcmd.Format("conch ui --endpoints=%s", endpoints[0]))
		}
	}
	if err := h.ServeCluster(specs); err != nil {
		return fmt.Errorf("dev: %w", err)
	}
	return nil
}

// nodeCountFile is the file in a dev cluster's data directory that records the number of nodes.
const nodeCountFile = "nodes"

// recordOrCheckNodeCount records the number of nodes of a new dev cluster in dir. For an existing cluster, it rejects a
// different number.
func recordOrCheckNodeCount(dir string, nodes int) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("dev: --data-dir: %w", err)
	}
	file := filepath.Join(dir, nodeCountFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		if err := os.WriteFile(file, fmt.Appendf(nil, "%d\n", nodes), 0o600); err != nil {
			return fmt.Errorf("dev: --data-dir: %w", err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("dev: --data-dir: %w", err)
	}
	had, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return fmt.Errorf("dev: invalid --data-dir %s: %s must contain the number of nodes, got %.40q", dir, file, text)
	}
	if had != nodes {
		return app.UsageErrorf("--nodes %d does not match the cluster in --data-dir %s, which has %d: use --nodes %d, or another directory",
			nodes, dir, had, had)
	}
	return nil
}

// listenForNodes opens the client and peer ports of each node, and returns the node specs. The caller must close the listeners,
// even after an error. The cluster has no authentication, so it listens beyond loopback only if insecure is set.
func (r devOptions) listenForNodes(insecure bool) ([]host.Spec, error) {
	if r.nodes < 1 || r.nodes > maxDevNodes {
		return nil, app.UsageErrorf("--nodes must be between 1 and %d, got %d", maxDevNodes, r.nodes)
	}
	if err := config.CheckListen("--listen", r.listen); err != nil {
		return nil, app.UsageErrorf("%v", err)
	}
	hostname, portText, _ := net.SplitHostPort(r.listen)
	if ip := net.ParseIP(hostname); hostname == "" || (ip != nil && ip.IsUnspecified()) {
		return nil, app.UsageErrorf("--listen must be a specific address such as 127.0.0.1:7654, got %q", r.listen)
	}
	if !insecure && !isLoopback(r.listen) {
		return nil, app.UsageErrorf("--listen %q is not a loopback address, and conch dev has no authentication. "+
			"Use 127.0.0.1, or create the cluster with conch init. %s", r.listen, insecureRemedy)
	}
	port, _ := strconv.Atoi(portText)
	if port == 0 && r.dataDir != "" {
		return nil, app.UsageErrorf(
			"--listen %q cannot be used with --data-dir %s: choose a fixed port, so that the nodes find each other after a restart",
			r.listen, r.dataDir)
	}
	if most := 65535 - peerPortOffset - r.nodes; port > most {
		return nil, app.UsageErrorf("invalid --listen %q: the port must be at most %d with --nodes %d", r.listen, most, r.nodes)
	}
	listen := func(offset int) (net.Listener, error) {
		p := 0 // port 0 lets the operating system choose
		if port != 0 {
			p = port + offset
		}
		return net.Listen("tcp", net.JoinHostPort(hostname, strconv.Itoa(p)))
	}
	var out []host.Spec
	var cluster []config.Node
	for i := range r.nodes {
		s := host.Spec{Name: fmt.Sprintf("n%d", i+1), Frontends: r.frontends, LogLevel: r.logLevel, LogFormat: "text"}
		s.AllowHosts, s.AllowOrigins = append([]string{hostname}, r.allowHosts...), r.origins
		var err error
		s.Client, err = listen(i)
		if err == nil {
			s.ListenClient = net.JoinHostPort(hostname, strconv.Itoa(s.Client.Addr().(*net.TCPAddr).Port))
			s.Peer, err = listen(peerPortOffset + i)
		}
		out = append(out, s)
		if err != nil {
			return out, fmt.Errorf("dev: node %s: %w", s.Name, err)
		}
		out[i].ListenPeer = s.Peer.Addr().String()
		cluster = append(cluster, config.Node{Name: s.Name, Peer: out[i].ListenPeer})
	}
	for i := range out {
		out[i].InitialCluster = cluster
	}
	return out, nil
}

func closeListeners(specs []host.Spec) {
	for _, s := range specs {
		if s.Client != nil {
			s.Client.Close()
		}
		if s.Peer != nil {
			s.Peer.Close()
		}
	}
}

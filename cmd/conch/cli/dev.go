package cli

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

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
)

const (
	// maxDevNodes bounds --nodes: a cluster in one process has no use for more.
	maxDevNodes = 9
	// peerOffset is between the client ports of conch dev and its peer ports.
	peerOffset = 100
)

type devRequest struct {
	doors      config.Doors
	nodes      int
	dataDir    string
	listen     string
	allowHosts []string
	origins    []string
	level      string
}

func devCommand() *cobra.Command {
	r := devRequest{}
	c := &cobra.Command{
		Use: "dev", Short: "Run a local cluster in one process, for development and tests",
		Long: `Runs a complete cluster in one process until SIGINT or SIGTERM. Prints "ready ENDPOINTS" on standard
output when the cluster accepts lock requests.

The nodes use consecutive client ports, starting at --listen. Each peer port is the client port plus
100. If the port in --listen is 0, the operating system chooses the ports.

By default the data is stored in a temporary directory that is removed on exit. Use --data-dir to keep
the data across restarts.

The cluster keeps running when its terminal is closed. Stop it with SIGTERM.`,
		Example: `  conch dev
  conch dev --nodes 1 --listen 127.0.0.1:0
  conch dev --data-dir ./conch-data`,
		Args: exactly(),
		RunE: action(func(ctx context.Context, a *App, _ []string) error {
			return a.dev(ctx, r)
		}),
	}
	f := c.Flags()
	f.IntVar(&r.nodes, "nodes", 3, "number of nodes")
	f.StringVar(&r.dataDir, "data-dir", "", "keep the data in this `DIRECTORY` (default: a temporary directory)")
	f.StringVar(&r.listen, "listen", defaultEndpoint, "`HOST:PORT` client address of the first node")
	f.StringSliceVar(&r.allowHosts, config.KeyAllowHost, nil, allowHostUsage)
	f.StringSliceVar(&r.origins, config.KeyAllowOrigin, nil, allowOriginUsage)
	doorFlags(f, &r.doors)
	f.StringVar(&r.level, config.KeyLogLevel, "warn", "log `LEVEL`: debug, info, warn or error")
	return c
}

// dev runs the cluster until a signal stops it.
func (a *App) dev(ctx context.Context, r devRequest) error {
	if err := r.doors.Check(); err != nil {
		return err
	}
	h := host.New(ctx, a.start)
	defer h.Close()
	survivePipes()
	secure, err := a.global.serverTLS(config.Serve{}, r.nodes > 1)
	if err != nil {
		return err
	}
	specs, err := r.specs()
	defer closeListeners(specs) // of nodes that were not started
	if err != nil {
		return err
	}
	if r.dataDir == "" {
		if r.dataDir, err = os.MkdirTemp("", "conch-dev-"); err != nil {
			return fmt.Errorf("dev: cannot create a temporary directory: %w", err)
		}
		defer os.RemoveAll(r.dataDir)
	}
	if err := keepNodes(r.dataDir, r.nodes); err != nil {
		return err
	}
	log := a.logTo("text")
	for i := range specs {
		specs[i].DataDir = filepath.Join(r.dataDir, specs[i].Name)
		specs[i].TLS, specs[i].Version, specs[i].Log = secure, version(), log
		if err := specs[i].Check(); err != nil {
			return err
		}
	}
	h.Ready = func(endpoints []string) {
		a.announce(endpoints)
		if a.ErrTerminal {
			a.say("to open the web UI, run conch ui --endpoints %s", endpoints[0])
		}
	}
	if err := h.Cluster(specs); err != nil {
		return fmt.Errorf("dev: %w", err)
	}
	return nil
}

// nodesFile in the folder of a dev cluster says how many nodes it has.
const nodesFile = "nodes"

// keepNodes notes how many nodes the cluster in dir has, or refuses another
// number than the one it began with.
func keepNodes(dir string, nodes int) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("dev: --data-dir: %w", err)
	}
	file := filepath.Join(dir, nodesFile)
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
		return usage("--nodes %d does not match the cluster in --data-dir %s, which has %d: use --nodes %d, or another directory", nodes, dir, had, had)
	}
	return nil
}

// specs listens on the ports of each node. Those that it returns are to be
// closed, also with an error.
func (r devRequest) specs() ([]host.Spec, error) {
	if r.nodes < 1 || r.nodes > maxDevNodes {
		return nil, usage("--nodes must be between 1 and %d, got %d", maxDevNodes, r.nodes)
	}
	if err := config.CheckListen("--listen", r.listen); err != nil {
		return nil, exitWith(exitUsage, &usageError{err.Error()})
	}
	hostname, portText, _ := net.SplitHostPort(r.listen)
	if ip := net.ParseIP(hostname); hostname == "" || ip != nil && ip.IsUnspecified() {
		return nil, usage("--listen must be a specific address such as 127.0.0.1:7654, got %q", r.listen)
	}
	port, _ := strconv.Atoi(portText)
	if port == 0 && r.dataDir != "" {
		return nil, usage("--listen %q cannot be used with --data-dir %s: choose a fixed port, so that the nodes find each other after a restart", r.listen, r.dataDir)
	}
	if most := 65535 - peerOffset - r.nodes; port > most {
		return nil, usage("invalid --listen %q: the port must be at most %d with --nodes %d", r.listen, most, r.nodes)
	}
	listen := func(offset int) (net.Listener, error) {
		p := 0 // the system chooses
		if port != 0 {
			p = port + offset
		}
		return net.Listen("tcp", net.JoinHostPort(hostname, strconv.Itoa(p)))
	}
	var out []host.Spec
	var cluster []config.Node
	for i := range r.nodes {
		s := host.Spec{Serve: config.Serve{Name: fmt.Sprintf("n%d", i+1), Doors: r.doors, LogLevel: r.level, LogFormat: "text"}}
		s.AllowHosts, s.AllowOrigins = append([]string{hostname}, r.allowHosts...), r.origins
		var err error
		if s.Client, err = listen(i); err == nil {
			s.ListenClient = s.Client.Addr().String()
			s.Peer, err = listen(peerOffset + i)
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

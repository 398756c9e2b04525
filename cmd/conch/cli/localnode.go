package cli

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
)

// packagedConfigFile is the configuration file with which the OS packages start a node.
const packagedConfigFile = "/etc/conch.toml"

// localNode locates the node on this machine from the settings that conch serve would use: environment variables, and the file
// in CONCH_CONFIG or else packagedConfigFile. Unreadable settings are ignored.
func (a *App) localNode(cmd *cobra.Command) config.LocalNode {
	return config.FindLocalNode(a.nodeSettings(cmd))
}

// nodeSettings returns a function that looks up a setting of the node on this machine. The function returns "" for an unset key.
func (a *App) nodeSettings(cmd *cobra.Command) func(key string) string {
	serve, _, err := cmd.Root().Find([]string{"serve"})
	if err != nil {
		return func(string) string { return "" }
	}
	file := a.configFilePath()
	var values map[string]string
	if file != "" {
		values, _ = config.ReadFile(file, configFileKeys(serve)) // conch serve reports errors in the file
	}
	return func(key string) string {
		if value, _ := a.Getenv(variablePrefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))); value != "" {
			return strings.TrimSuffix(value, "\r")
		}
		return values[key]
	}
}

// configFilePath returns the path of the local node's configuration file, or "" if there is none to read.
func (a *App) configFilePath() string {
	named, _ := a.Getenv("CONCH_CONFIG")
	return cmp.Or(named, a.defaultConfigFile)
}

// defaultToLocalNode points a client command at the node on this machine, unless --endpoints is set.
func (a *App) defaultToLocalNode(cmd *cobra.Command) {
	if isFlagSet(cmd, "endpoints") || scopeOf(cmd) == scopeServer {
		return
	}
	node := a.localNode(cmd)
	if node.Endpoint == "" && a.interfaceAddrs != nil {
		a.global.endpoints = []string{findLocalEndpoint(a.interfaceAddrs())}
	}
	if node.Endpoint == "" || config.CheckAddress("--endpoints", node.Endpoint) != nil {
		return
	}
	a.global.endpoints = []string{node.Endpoint}
	if a.global.cacert == "" && node.Cacert != "" {
		if f, err := os.Open(node.Cacert); err == nil { // use the CA file only if this user may read it
			f.Close()
			a.global.cacert = node.Cacert
		}
	}
}

// findLocalEndpoint probes for a node whose settings are unknown. It tries the default endpoint, and then the same port on this
// machine's other addresses.
func findLocalEndpoint(own []net.Addr) string {
	_, port, _ := net.SplitHostPort(defaultEndpoint)
	candidates := []string{defaultEndpoint}
	for _, a := range own {
		if ip, ok := a.(*net.IPNet); ok && !ip.IP.IsLoopback() && !ip.IP.IsLinkLocalUnicast() {
			candidates = append(candidates, net.JoinHostPort(ip.IP.String(), port))
		}
	}
	for _, address := range candidates {
		if conn, err := net.DialTimeout("tcp", address, localDialTimeout); err == nil {
			_ = conn.Close()
			return address
		}
	}
	return defaultEndpoint
}

// localDialTimeout limits a connection attempt to one of this machine's own addresses.
const localDialTimeout = 200 * time.Millisecond

// connectViaDataDir connects through the Unix socket in dir if --data-dir is on the command line. Otherwise it calls
// connectPreferringSocket.
func (a *App) connectViaDataDir(ctx context.Context, dir string) (*sdk.Client, error) {
	if isOnCommandLine(a.cmd, config.KeyDataDir) {
		return a.dialSocket(ctx, dir)
	}
	return a.connectPreferringSocket(ctx)
}

// connectPreferringSocket connects to the cell. Without --endpoints, it first tries the Unix socket in the local node's data
// directory, which works regardless of the node's addresses and certificates.
func (a *App) connectPreferringSocket(ctx context.Context) (*sdk.Client, error) {
	if c := a.connectToLocalSocket(ctx); c != nil {
		return c, nil
	}
	return a.connect(ctx)
}

// connectToLocalSocket returns a client on the local node's Unix socket, or nil if the command cannot use the socket.
func (a *App) connectToLocalSocket(ctx context.Context) *sdk.Client {
	// The socket cannot present a client certificate, and another cell may be on other nodes.
	if isFlagSet(a.cmd, "endpoints") || a.global.cert != "" || a.global.cell != defaultCell {
		return nil
	}
	dir := a.localNode(a.cmd).DataDir
	if dir == "" {
		return nil
	}
	c, _ := a.dialSocket(ctx, dir) // the caller falls back to the endpoints
	return c
}

// dialSocket connects through the Unix socket in the data directory of a node or of conch dev.
func (a *App) dialSocket(ctx context.Context, dir string) (*sdk.Client, error) {
	var reason error
	for _, dir := range []string{dir, filepath.Join(dir, "n1")} {
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return coordinator.DialSocket(ctx, dir) }
		probe, err := dial(ctx, "")
		if err != nil {
			if reason == nil {
				reason = err
			}
			continue
		}
		_ = probe.Close()
		cfg, err := a.clientConfig()
		if err != nil {
			return nil, err
		}
		cfg.Endpoints, cfg.IgnoreLeader, cfg.GetTLS, cfg.Dial = []string{defaultEndpoint}, true, nil, dial
		return a.dial(ctx, cfg)
	}
	return nil, reason
}

// createFirstAdmin applies the changes that create the first administrator. Only a node on this machine allows that. If the
// connected node denies the request, createFirstAdmin tries the local node's socket and then each endpoint.
func (e *authEditor) createFirstAdmin(changes ...sdk.RightsChange) error {
	refused := e.c.ChangeRights(e.ctx, changes...)
	if !errors.Is(refused, sdk.ErrPermissionDenied) {
		return refused
	}
	try := func(c *sdk.Client, err error) error {
		if err != nil {
			return err
		}
		defer c.Close()
		if !e.sameCell(c) {
			return refused
		}
		return c.ChangeRights(e.ctx, changes...)
	}
	if node := e.a.localNode(e.a.cmd); node.DataDir != "" && try(e.a.dialSocket(e.ctx, node.DataDir)) == nil {
		return nil
	}
	for _, endpoint := range e.a.global.endpoints {
		cfg, err := e.a.clientConfig()
		if err != nil {
			return err
		}
		cfg.Endpoints, cfg.IgnoreLeader, cfg.DialTimeout = []string{endpoint}, true, min(cfg.DialTimeout, time.Second)
		if try(e.a.dial(e.ctx, cfg)) == nil {
			return nil
		}
	}
	return refused
}

// sameCell reports whether another client is connected to the same cell, by comparing the member lists.
func (e *authEditor) sameCell(other *sdk.Client) bool {
	members := func(c *sdk.Client) (list []string) {
		s, err := c.Status(e.ctx)
		if err != nil {
			return []string{err.Error()}
		}
		for _, n := range s.Nodes {
			list = append(list, n.ID+" "+n.Peer)
		}
		slices.Sort(list)
		return list
	}
	return slices.Equal(members(e.c), members(other))
}

package app

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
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

// LocalNode locates the node on this machine from the settings that conch serve would use: environment variables, and the file
// in CONCH_CONFIG or else packagedConfigFile. An unreadable packagedConfigFile is ignored, because most users may not read it.
func (a *App) LocalNode(cmd *cobra.Command) config.LocalNode {
	return config.FindLocalNode(NodeSettings(a, cmd))
}

// NodeSettings returns a function that looks up a setting of the node on this machine. The function returns "" for an unset key.
func NodeSettings(a *App, cmd *cobra.Command) func(key string) string {
	serve, _, err := cmd.Root().Find([]string{"serve"})
	if err != nil {
		return func(string) string { return "" }
	}
	file := configFilePath(a)
	var values map[string]string
	if file != "" {
		values, _ = config.ReadFile(file, ConfigFileSchema(serve)) // see checkNamedConfigFile
	}
	return func(key string) string {
		if value, _ := a.Getenv(usualVariable(key)); value != "" {
			return strings.TrimSuffix(value, "\r")
		}
		return values[key]
	}
}

// configFilePath returns the path of the local node's configuration file, or "" if there is none to read.
func configFilePath(a *App) string {
	named, _ := a.Getenv(configVariable)
	return cmp.Or(named, a.DefaultConfigFile)
}

// configVariable names the configuration file of the local node.
const configVariable = "CONCH_CONFIG"

// checkNamedConfigFile fails if CONCH_CONFIG names a file that cannot be used. Without the file's address and cell, the command would
// go to whichever node listens on the default port.
func checkNamedConfigFile(a *App, cmd *cobra.Command) error {
	file, _ := a.Getenv(configVariable)
	serve, _, err := cmd.Root().Find([]string{"serve"})
	if file == "" || err != nil {
		return nil
	}
	switch _, err := config.ReadFile(file, ConfigFileSchema(serve)); {
	case errors.Is(err, fs.ErrPermission):
		return UsageErrorf("%s: %v; to administer that node, use sudo, and otherwise unset the variable", configVariable, err)
	case err != nil:
		return UsageErrorf("%s: %v; correct the file or its path, or unset the variable", configVariable, err)
	}
	return nil
}

// DefaultToLocalNode points a client command at the node on this machine, unless --endpoints is set.
func (a *App) DefaultToLocalNode(cmd *cobra.Command) {
	if IsFlagSet(cmd, "endpoints") || ScopeOf(cmd) == ScopeServer {
		return
	}
	trustLocalSecret(a, cmd)
	node := a.LocalNode(cmd)
	if node.Endpoint == "" && a.interfaceAddrs != nil {
		a.Global.Endpoints = []string{findLocalEndpoint(a.interfaceAddrs())}
	}
	if node.Endpoint == "" || config.CheckAddress("--endpoints", node.Endpoint) != nil {
		return
	}
	a.Global.Endpoints = []string{node.Endpoint}
	handleNodeCertificate(a, cmd, node.Endpoint)
	if a.Global.CACert == "" && node.Cacert != "" {
		if f, err := os.Open(node.Cacert); err == nil { // use the CA file only if this user may read it
			f.Close()
			a.Global.CACert = node.Cacert
		}
	}
}

// findLocalEndpoint probes for a node whose settings are unknown. It tries the default endpoint, and then the same port on this
// machine's other addresses.
func findLocalEndpoint(own []net.Addr) string {
	_, port, _ := net.SplitHostPort(DefaultEndpoint)
	candidates := []string{DefaultEndpoint}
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
	return DefaultEndpoint
}

// localDialTimeout limits a connection attempt to one of this machine's own addresses.
const localDialTimeout = 200 * time.Millisecond

// ConnectViaDataDir connects through the Unix socket in dir if --data-dir is set. Otherwise it calls Connect.
func ConnectViaDataDir(ctx context.Context, a *App, dir string) (*sdk.Client, error) {
	if IsFlagSet(a.Cmd, config.KeyDataDir) {
		return a.DialSocket(ctx, dir)
	}
	return a.Connect(ctx)
}

// LocalSocketDir returns the data directory of the local node, or "" if the command must not use that node's Unix socket.
func LocalSocketDir(a *App) string {
	// The socket cannot present a client certificate.
	if IsFlagSet(a.Cmd, "endpoints") || (a.Global.Cert != "" && !a.Global.inNodeEnvironment) {
		return ""
	}
	dir := a.LocalNode(a.Cmd).DataDir
	if dir == "" || a.Global.Cell == DefaultCell {
		return dir
	}
	if data, _ := coordinator.DescribeDataDir(dir); !slices.Contains(data.Cells, a.Global.Cell) {
		return "" // the cell is on other nodes
	}
	return dir
}

// explainUnusedSocket returns a note for the error of a command that runs on a node without a credential, if the node's Unix socket
// was not available to the command. Otherwise it returns "".
func explainUnusedSocket(a *App) string {
	if a.Cmd == nil || ScopeOf(a.Cmd) == ScopeServer || IsFlagSet(a.Cmd, "endpoints") || a.credentialFile() != "" {
		return ""
	}
	dir := a.LocalNode(a.Cmd).DataDir
	if dir == "" {
		return ""
	}
	switch data, err := coordinator.DescribeDataDir(dir); {
	case errors.Is(err, fs.ErrPermission):
		return "; to administer the node on this machine, use sudo"
	case data.Node != "" && !slices.Contains(data.Cells, a.Global.Cell):
		return "; to administer cell " + Quote(a.Global.Cell) + ", run the command on a node that hosts it (see conch cells ls)"
	}
	return ""
}

// ConnectToLocalSocket returns a client on the local node's Unix socket, or nil if the command cannot use the socket.
func ConnectToLocalSocket(ctx context.Context, a *App) *sdk.Client {
	dir := LocalSocketDir(a)
	if dir == "" {
		return nil
	}
	c, _ := a.DialSocket(ctx, dir) // the caller falls back to the endpoints
	return c
}

// DialSocket connects through the Unix socket in the data directory of a node or of conch dev.
func (a *App) DialSocket(ctx context.Context, dir string) (*sdk.Client, error) {
	var reason error
	for _, dir := range []string{dir, filepath.Join(dir, "n1")} {
		probe, err := coordinator.DialSocket(ctx, dir)
		if err != nil {
			if reason == nil {
				reason = err
			}
			continue
		}
		_ = probe.Close()
		cfg, err := a.ClientConfig()
		if err != nil {
			return nil, err
		}
		return a.Dial(ctx, SocketConfig(cfg, dir))
	}
	return nil, reason
}

// SocketConfig returns cfg for a client that uses only the Unix socket in a node's data directory.
func SocketConfig(cfg sdk.Config, dir string) sdk.Config {
	cfg.Endpoints, cfg.IgnoreLeader, cfg.GetTLS = []string{DefaultEndpoint}, true, nil
	cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return coordinator.DialSocket(ctx, dir) }
	return cfg
}

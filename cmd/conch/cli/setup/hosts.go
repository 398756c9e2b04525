package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/internal/shellcmd"
)

const (
	defaultClientPort = 7654
	defaultPeerPort   = 7754
	// lookupTimeout limits the resolution of one host name.
	lookupTimeout = 5 * time.Second
)

// node is one entry of the list of hosts.
type node struct {
	name string
	host string // an IP address or a DNS name
}

// hostList is the cluster as the command line describes it.
type hostList struct {
	nodes                []node
	args                 []string
	clientPort, peerPort int

	self       node   // this machine; set by findSelf
	listenHost string // the IP address on which this node listens, or "" for all addresses; set by findSelf
}

// parseHosts parses the arguments, each of which is HOST or NAME=HOST, and the value of --ports.
func parseHosts(args []string, ports []int) (*hostList, error) {
	if len(ports) != 2 || ports[0] == ports[1] || slices.Min(ports) < 1 || slices.Max(ports) > 65535 {
		return nil, app.UsageErrorf("--ports must be two different ports, such as %d,%d", defaultClientPort, defaultPeerPort)
	}
	list := &hostList{clientPort: ports[0], peerPort: ports[1]}
	list.args = strings.FieldsFunc(strings.Join(args, " "), func(r rune) bool { return r == ' ' || r == ',' })
	if len(list.args) == 0 {
		return nil, app.UsageErrorf("HOST is missing: list the addresses of all nodes, including this machine")
	}
	var peers []config.Node
	for i, arg := range list.args {
		name, host, isNamed := strings.Cut(arg, "=")
		if !isNamed {
			name, host = fmt.Sprint("n", i+1), arg
		}
		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		if !config.IsHost(host) || net.ParseIP(host).IsUnspecified() {
			return nil, app.UsageErrorf("argument %d must be a machine's IP address or DNS name, without a port: set ports with --ports", i+1)
		}
		list.nodes, peers = append(list.nodes, node{name, host}), append(peers, config.Node{Name: name, Peer: list.peerAddress(host)})
	}
	if wrong, ok := errors.AsType[*config.Error](config.CheckNodes(peers)); ok {
		return nil, app.UsageErrorf("the list of hosts is invalid: %s", wrong.Requirement)
	}
	return list, nil
}

// findSelf selects the node with the given name, or without a name the node that has an address of this machine.
func (l *hostList) findSelf(ctx context.Context, name string) error {
	var found []node
	for _, n := range l.nodes {
		if n.name == name || (name == "" && isThisMachine(ctx, n.host)) {
			found = append(found, n)
		}
	}
	switch {
	case len(found) == 0 && name != "":
		return app.UsageErrorf("--name must be one of %s, got %s", strings.Join(namesOf(l.nodes), ", "), app.Quote(name))
	case len(found) == 0:
		return app.UsageErrorf("no listed host is an address of this machine: list all nodes including this one; behind NAT, add --name")
	case len(found) > 1 && name == "":
		return app.UsageErrorf("%s are all on this machine: select one with --name", strings.Join(namesOf(found), ", "))
	}
	l.self = found[0]
	// A DNS name can change its address, and often means loopback on its own machine, so such a node listens on all addresses.
	if l.self.host == "localhost" || (net.ParseIP(l.self.host) != nil && isThisMachine(ctx, l.self.host)) {
		l.listenHost = l.self.host
	}
	return nil
}

// isThisMachine reports whether a host is, or resolves to, loopback or the address of a network interface.
func isThisMachine(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resolved, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // a name of another machine need not exist yet
	own, _ := net.InterfaceAddrs()                               // without them, the user is asked for --name
	return slices.ContainsFunc(resolved, func(ip net.IP) bool {
		return ip.IsLoopback() || slices.ContainsFunc(own, func(address net.Addr) bool {
			network, ok := address.(*net.IPNet)
			return ok && network.IP.Equal(ip)
		})
	})
}

func (l *hostList) clientAddress(host string) string {
	return net.JoinHostPort(host, strconv.Itoa(l.clientPort))
}

func (l *hostList) peerAddress(host string) string {
	return net.JoinHostPort(host, strconv.Itoa(l.peerPort))
}

// initialCluster returns the value of the setting initial-cluster.
func (l *hostList) initialCluster() string {
	var entries []string
	for _, n := range l.nodes {
		entries = append(entries, n.name+"="+l.peerAddress(n.host))
	}
	return strings.Join(entries, ",")
}

// hasPeer reports whether a listed host has the peer address.
func (l *hostList) hasPeer(address string) bool {
	return slices.ContainsFunc(l.nodes, func(n node) bool { return l.peerAddress(n.host) == address })
}

// joinCommand returns the command for the other machines.
func (l *hostList) joinCommand() string { return l.command("", l.args) }

// command returns conch join with the list's ports and with args. dir is the value of --dir, or "".
func (l *hostList) command(dir string, args []string) string {
	command := "sudo conch join"
	if dir != "" {
		command = shellcmd.Format("conch join --dir=%s", dir)
	}
	if l.clientPort != defaultClientPort || l.peerPort != defaultPeerPort {
		command += fmt.Sprintf(" --ports %d,%d", l.clientPort, l.peerPort)
	}
	for _, arg := range args {
		command += " " + shellcmd.Quote(arg)
	}
	return command
}

func namesOf(nodes []node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.name)
	}
	return names
}

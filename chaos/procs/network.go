//go:build linux

package procs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/conch-lock/conch/testkit/cluster"
)

// network has one network namespace for each node, connected to a port of a shared bridge. Clients run in the host's namespace and use
// the bridge's address.
type network struct {
	hosts      []cluster.Host
	namespaces []string
	ports      []string
	bridge     string
	gateway    string // The address of the clients.
}

// newNetwork creates n namespaces that can reach each other and the host's namespace.
func newNetwork(n int) (*network, error) {
	id := os.Getpid() // Names contain the PID, so that a later run can recognize leftovers.
	subnet := fmt.Sprintf("10.%d.%d", 150+id%10000/250%50, id%10000%250)
	w := &network{bridge: fmt.Sprintf("cpb_%d", id), gateway: subnet + ".1"}
	err := runCommandLines(
		"ip link add "+w.bridge+" type bridge",
		"ip addr add "+w.gateway+"/24 dev "+w.bridge,
		"ip link set "+w.bridge+" up",
	)
	for i := 0; i < n && err == nil; i++ {
		space, port, address := fmt.Sprintf("cpn_%d-%d", id, i), fmt.Sprintf("cpp_%d-%d", id, i), fmt.Sprintf("%s.%d", subnet, i+2)
		err = runCommandLine("ip netns add " + space)
		if err != nil {
			break
		}
		// Nodes use nsenter, because ip netns exec would give the process a copy of all mounts. A file system that was shut down stays
		// alive as long as such a copy exists.
		w.hosts = append(w.hosts, cluster.Host{Address: address, Enter: []string{"nsenter", "--net=/run/netns/" + space}})
		w.namespaces, w.ports = append(w.namespaces, space), append(w.ports, port)
		err = runCommandLines(
			"ip link add "+port+" type veth peer name eth0 netns "+space,
			"ip link set "+port+" master "+w.bridge+" up",
			"ip -n "+space+" addr add "+address+"/24 dev eth0",
			"ip -n "+space+" link set eth0 up",
			"ip -n "+space+" link set lo up",
		)
	}
	if err != nil {
		w.destroyNetwork()
		return nil, fmt.Errorf("network namespaces: %w", err)
	}
	return w, nil
}

func (w *network) destroyNetwork() {
	// The kernel destroys a namespace and its devices some time after the namespace's name is deleted. The ports are deleted
	// explicitly, so that the next network can reuse their names.
	for _, p := range w.ports {
		_ = runCommandLine("ip link del " + p)
	}
	for _, s := range w.namespaces {
		_ = runCommandLine("ip netns del " + s)
	}
	_ = runCommandLine("ip link del " + w.bridge)
}

// setPortBlocked sets whether a node's bridge port drops every packet in both directions.
func (w *network) setPortBlocked(node int, blocked bool) error {
	state := "3" // forwarding
	if blocked {
		state = "0" // disabled
	}
	return runCommandLine("bridge link set dev " + w.ports[node] + " state " + state)
}

// setPacketRules replaces the nftables rules of the input and output chains in a node's namespace. Without rules, all packets pass.
func (w *network) setPacketRules(node int, input, output []string) error {
	script := "table ip chaos\ndelete table ip chaos\n"
	if len(input)+len(output) > 0 {
		script += "table ip chaos {\n"
		for chain, lines := range map[string][]string{"input": input, "output": output} {
			script += "chain " + chain + " { type filter hook " + chain + " priority 0; policy accept;\n" +
				strings.Join(lines, "\n") + "\n}\n"
		}
		script += "}\n"
	}
	return w.runNftables(node, script)
}

// peerPort is the port on which a node in a namespace listens for its peers.
const peerPort = "7754"

// redirectPeers breaks all connections between the nodes. routes maps the IP address of a node to the address that receives the
// node's new peer connections. Without routes, the nodes connect directly.
func (w *network) redirectPeers(routes map[string]string) error {
	script := "table ip proxy\ndelete table ip proxy\n"
	if len(routes) > 0 {
		script += "table ip proxy {\nchain output { type nat hook output priority -100;\n"
		for node, proxy := range routes {
			script += fmt.Sprintf("ip daddr %s tcp dport %s dnat to %s\n", node, peerPort, proxy)
		}
		script += "}\n}\n"
	}
	var errs []error
	for node, space := range w.namespaces {
		errs = append(errs, w.runNftables(node, script), runCommandLine("nsenter --net=/run/netns/"+space+" ss -K -t dport = :"+peerPort))
	}
	return errors.Join(errs...)
}

// runNftables runs an nftables script in a node's namespace.
func (w *network) runNftables(node int, script string) error {
	cmd := exec.Command("nsenter", "--net=/run/netns/"+w.namespaces[node], "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s\n%s", err, out, script)
	}
	return nil
}

// resetConnections breaks all TCP connections of a node.
func (w *network) resetConnections(node int) error {
	return runCommandLine("nsenter --net=/run/netns/" + w.namespaces[node] + " ss -K -t state established")
}

// peerAddresses returns the addresses of all other nodes.
func (w *network) peerAddresses(node int) []string {
	var out []string
	for i, h := range w.hosts {
		if i != node {
			out = append(out, h.Address)
		}
	}
	return out
}

// checkNetworkTools returns an error for each missing program that network faults need.
func checkNetworkTools() error {
	var errs []error
	for _, tool := range []string{"ip", "bridge", "nft", "ss", "nsenter"} {
		if _, err := exec.LookPath(tool); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func runCommandLines(lines ...string) error {
	for _, l := range lines {
		if err := runCommandLine(l); err != nil {
			return err
		}
	}
	return nil
}

// runCommandLine splits a command line at spaces and runs the command.
func runCommandLine(line string) error { return runProgram(strings.Fields(line)...) }

func runProgram(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

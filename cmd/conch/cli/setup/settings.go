package setup

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/raftnode"
)

// earlierNodes returns the nodes in the settings of an earlier conch init or conch join, or none before the first.
func (m *machine) earlierNodes() []config.Node {
	if m.settings[config.KeySecretFile] == "" {
		return nil
	}
	nodes, _ := config.ParseCluster(m.settings[config.KeyInitialCluster]) // conch serve reports an invalid list
	return nodes
}

// earlierAddress returns this node's entry in earlierNodes. The port is 0 if there is none.
func (m *machine) earlierAddress() (host string, peerPort int) {
	nodes := m.earlierNodes()
	if i := slices.IndexFunc(nodes, func(n config.Node) bool { return n.Name == m.settings[config.KeyName] }); i >= 0 {
		return splitAddress(nodes[i].Peer)
	}
	return "", 0
}

// earlierPorts returns the ports for a command without --ports.
func (m *machine) earlierPorts() []int {
	_, peerPort := m.earlierAddress()
	_, clientPort := splitAddress(m.settings[config.KeyListenClient])
	if peerPort == 0 || clientPort == 0 {
		return []int{defaultClientPort, defaultPeerPort}
	}
	return []int{clientPort, peerPort}
}

// splitAddress returns the parts of HOST:PORT, or zero values.
func splitAddress(address string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(digits)
	return host, port
}

// chooseSettings returns the node's settings. A repeated command changes a setting only as far as its own arguments have changed, and so
// keeps the operator's edits.
func (m *machine) chooseSettings(list *hostList, others otherHosts) []config.Setting {
	members := others.members
	if len(members) == 0 {
		members = m.data.Members
	}
	cluster, size := withMembers(list, members)
	settings := []config.Setting{
		{Key: config.KeyName, Value: list.self.name},
		{Key: config.KeyDataDir, Value: m.dataDir},
		{Key: config.KeySecretFile, Value: m.secretFile},
		{Key: config.KeyListenClient, Value: m.listenAddress(config.KeyListenClient, list, list.clientPort)},
		{Key: config.KeyListenPeer, Value: m.listenAddress(config.KeyListenPeer, list, list.peerPort)},
		{Key: config.KeyInitialCluster, Value: cluster},
	}
	if _, isSet := m.settings[config.KeyRejoin]; !isSet || len(m.earlierNodes()) <= 1 || size == 1 {
		settings = append(settings, config.Setting{Key: config.KeyRejoin, Value: size > 1})
	}
	if name := cmp.Or(m.clusterName, others.clusterName, config.DefaultClusterName); name != config.DefaultClusterName {
		settings = append(settings, config.Setting{Key: config.KeyCluster, Value: name})
	}
	return settings
}

// withMembers returns the setting initial-cluster with the listed hosts and all other members, and the number of its nodes. With a shorter
// list, a node that loses its disk could found a second cluster.
func withMembers(list *hostList, members []raftnode.Member) (setting string, size int) {
	setting, size = list.initialCluster(), len(list.nodes)
	for _, m := range members {
		if m.Address != "" && !list.hasPeer(m.Address) && !slices.Contains(namesOf(list.nodes), m.Name) {
			setting, size = setting+","+m.Name+"="+m.Address, size+1
		}
	}
	return setting, size
}

// listenAddress returns the value of a setting for one of the node's ports.
func (m *machine) listenAddress(key string, list *hostList, port int) string {
	listedHost, listedPort := m.earlierAddress()
	oldHost, oldPort := splitAddress(m.settings[key])
	host := list.listenHost
	if listedPort == 0 || oldPort == 0 {
		return net.JoinHostPort(host, strconv.Itoa(port))
	}
	if listedHost == list.self.host || oldHost != listedHost {
		host = oldHost
	}
	if m.data.WasMember && listedPort == list.peerPort {
		port = oldPort
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

package setup

import (
	"fmt"
	"net"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/raftnode"
)

// memberCheck compares the list of hosts with the cluster that already runs. A node with an empty data directory keeps asking to
// replace the member of its name, so a wrong name would evict that member at its next restart.
type memberCheck struct {
	list    *hostList
	machine *machine
	members []raftnode.Member // none if no listed host belongs to a cluster

	knowsThisData bool // a listed host has met this machine's data directory
}

// host checks the name and the cluster of the node that runs on a listed host.
func (c memberCheck) host(n node, s hostState, cluster string) error {
	switch {
	case s.isRunning && s.cluster != cluster:
		return app.UsageErrorf("the node at %s belongs to the cluster %s, and not to %s, and nothing was changed: "+
			"correct the list of hosts, or the setting cluster in %s", n.host, s.cluster, cluster, c.machine.configFile)
	case s.isRunning && s.name != n.name:
		remedy := fmt.Sprintf("list the hosts in the same order on all machines, or write %s=%s", s.name, n.host)
		if len(c.members) > 0 {
			remedy = "run " + c.addCommand()
		}
		return app.UsageErrorf("the node at %s is %s, but the list of hosts makes it %s, and nothing was changed: %s",
			n.host, s.name, n.name, remedy)
	}
	return nil
}

// secondCluster refuses to start a cluster beside a running one. unlisted describes the hosts that only the earlier settings name.
func (c memberCheck) secondCluster(unlisted []hostState) error {
	if c.machine.data.Directory != 0 {
		return c.sameCluster()
	}
	i := slices.IndexFunc(unlisted, func(s hostState) bool { return len(s.Members) > 0 })
	if i < 0 || len(c.members) > 0 {
		return nil
	}
	c.members = unlisted[i].Members
	return app.UsageErrorf("node %s of this machine's earlier cluster still runs, so these hosts would form a second cluster with its "+
		"secret, and nothing was changed: to join that cluster with an empty data directory, run %s; "+
		"for a separate cluster, delete %s and run conch init", unlisted[i].name, c.addCommand(), c.machine.secretFile)
}

// sameCluster refuses to point a node with data at the hosts of another cluster, as after a restore. Members that joined while this node
// was down have not met its directory, but know its name.
func (c memberCheck) sameCluster() error {
	data := c.machine.data
	isListed := slices.ContainsFunc(c.members, func(m raftnode.Member) bool { return m.Name == data.Node })
	if len(c.members) == 0 || c.knowsThisData || (isListed && len(data.Members) > 1) {
		return nil
	}
	return app.UsageErrorf("this machine's data belongs to a separate cluster, and nothing was changed: to join the cluster of the other "+
		"hosts, stop this node and empty %s; after a restore, first stop all nodes of the old cluster, and empty their data directories",
		c.machine.dataDir)
}

// ownName refuses a name or an address of another member, unless that member is down and the list has all other members.
func (c memberCheck) ownName(probe func(address string) hostState) error {
	self, address := c.list.self.name, c.list.peerAddress(c.list.self.host)
	named := slices.IndexFunc(c.members, func(m raftnode.Member) bool { return m.Name == self })
	placed := slices.IndexFunc(c.members, func(m raftnode.Member) bool { return m.Address == address })
	switch {
	case c.machine.data.Directory != 0 || named == placed:
		return nil
	case placed >= 0:
		return app.UsageErrorf("this machine has the address of member %s, but the list of hosts makes it %s, and nothing was changed: run %s",
			c.members[placed].Name, self, c.addCommand())
	case len(probe(c.members[named].Address).Members) > 0:
		return app.UsageErrorf("the list of hosts makes this machine %s, but that member is running at %s, and nothing was changed: "+
			"to add this machine, run %s; to replace %[1]s, stop it first", self, c.members[named].Address, c.addCommand())
	case slices.ContainsFunc(c.members, func(m raftnode.Member) bool { return !slices.Contains(namesOf(c.list.nodes), m.Name) }):
		return app.UsageErrorf("the list of hosts lacks some members, and would replace the member %s, so nothing was changed: "+
			"to add this machine, run %s; to replace %[1]s, run %[3]s", self, c.addCommand(), c.commandAs(self))
	}
	return nil
}

// addCommand returns the command that keeps all members. This machine is the member with its address, or else a new member.
func (c memberCheck) addCommand() string {
	if c.machine.data.WasMember {
		return c.commandAs(c.machine.data.Node)
	}
	var names []string
	for _, m := range c.members {
		if m.Address == c.list.peerAddress(c.list.self.host) {
			return c.commandAs(m.Name)
		}
		names = append(names, m.Name)
	}
	name := c.list.self.name
	for n := len(names) + 1; slices.Contains(names, name); n++ {
		name = fmt.Sprint("n", n)
	}
	return c.commandAs(name)
}

// commandAs returns the command that lists all members, and gives this machine a name.
func (c memberCheck) commandAs(name string) string {
	var args []string
	for _, m := range c.members {
		host, _, err := net.SplitHostPort(m.Address)
		if err != nil {
			host = "HOST"
		}
		if m.Name != name {
			args = append(args, m.Name+"="+host)
		}
	}
	args = append(args, name+"="+c.list.self.host)
	slices.Sort(args)
	return c.list.command(c.machine.ownDir, append([]string{"--name", name}, args...))
}

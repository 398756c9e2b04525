package zookeeper

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

const (
	// zooKeeperVersion is the ZooKeeper version that the server reports. Clients use the version to decide which features to
	// use, and some cannot parse it without a build date.
	zooKeeperVersion = "3.9.3-conch, built on 01/01/1970 00:00 UTC"
	// notServingMessage is ZooKeeper's exact text, which clients match.
	notServingMessage = "This ZooKeeper instance is not currently serving requests\n"
)

// runFourLetterCommand returns the output of a four-letter command such as "ruok".
func (c cellClient) runFourLetterCommand(ctx context.Context, word string) string {
	switch word {
	case "ruok":
		return "imok"
	case "envi":
		return "Environment:\nzookeeper.version=" + zooKeeperVersion + "\n"
	case "isro", "srvr", "stat", "mntr", "conf":
	default:
		return strings.Trim(fmt.Sprintf("%+q", word), `"`) + " is not supported: see conch status\n"
	}
	switch serving := c.local.NodeStatus().Leader != 0; {
	case word == "isro" && serving:
		return "rw"
	case word == "isro":
		return "null"
	case !serving:
		return notServingMessage
	}
	s := c.collectStatus(ctx)
	switch word {
	case "mntr":
		return c.formatMntr(s)
	case "conf":
		return s.formatConf(c.local.ClientAddress(), c.minTimeout)
	}
	return c.formatSrvr(s, word == "stat")
}

// serverStatus holds the cluster state that the four-letter commands report.
type serverStatus struct {
	mode     string
	revision uint64
	// cellStatus and keyCount are zero if the client lacks permission to read them.
	cellStatus *api.StatusResponse
	keyCount   uint64
}

func (c cellClient) collectStatus(ctx context.Context) serverStatus {
	at := c.local.NodeStatus()
	s := serverStatus{mode: "follower", revision: at.Revision}
	if all, _ := c.local.Overview(ctx, c.systemCaller); len(all.GetNodes()) == 1 {
		s.mode = "standalone"
	} else if at.Leader == at.Node {
		s.mode = "leader"
	}
	s.cellStatus, _ = c.local.Overview(ctx, c.caller)
	if s.cellStatus != nil {
		r, _ := callCell[*api.RangeResponse](ctx, c, &api.RangeRequest{
			Cell: c.cell, Key: []byte(znode.Keys), RangeEnd: []byte(znode.End(znode.Keys)), CountOnly: true, Serializable: true,
		})
		s.keyCount = r.GetCount()
	}
	return s
}

func (c cellClient) formatSrvr(s serverStatus, withClients bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Zookeeper version: %s\n", zooKeeperVersion)
	clients := c.clientAddresses()
	if withClients {
		b.WriteString("Clients:\n")
		if s.cellStatus != nil && s.cellStatus.GetRights() == api.RightsMode_RIGHTS_OFF {
			for _, address := range slices.Sorted(slices.Values(clients)) {
				fmt.Fprintf(&b, " /%s\n", address)
			}
		}
		b.WriteString("\n")
	}
	t := &c.stats
	minLatency, average, maxLatency := t.latency()
	fmt.Fprintf(&b, "Latency min/avg/max: %d/%.4f/%d\nReceived: %d\nSent: %d\nConnections: %d\nOutstanding: %d\nZxid: 0x%x\nMode: %s\nNode count: %d\n",
		minLatency, average, maxLatency, t.received.Load(), t.sent.Load(), len(clients), t.outstanding(), s.revision, s.mode, s.keyCount)
	return b.String()
}

func (c cellClient) formatMntr(s serverStatus) string {
	var b strings.Builder
	line := func(name string, value any) { fmt.Fprintf(&b, "zk_%s\t%v\n", name, value) }
	t := &c.stats
	minLatency, average, maxLatency := t.latency()
	line("version", zooKeeperVersion)
	line("server_state", s.mode)
	line("avg_latency", fmt.Sprintf("%.4f", average))
	line("max_latency", maxLatency)
	line("min_latency", minLatency)
	line("packets_received", t.received.Load())
	line("packets_sent", t.sent.Load())
	line("num_alive_connections", len(c.clientAddresses()))
	line("outstanding_requests", t.outstanding())
	line("znode_count", s.keyCount)
	line("watch_count", c.watchUsage.count.Load())
	if s.mode == "leader" && s.cellStatus != nil {
		followers := slices.DeleteFunc(voters(s.cellStatus), func(n *api.NodeStatus) bool { return n.GetName() == s.cellStatus.GetNode() })
		line("followers", len(followers))
		line("synced_followers", len(slices.DeleteFunc(followers, func(n *api.NodeStatus) bool { return !n.GetHealthy() })))
	}
	return b.String()
}

func (s serverStatus) formatConf(address string, minTimeout time.Duration) string {
	_, port, _ := net.SplitHostPort(address)
	id := slices.IndexFunc(voters(s.cellStatus), func(n *api.NodeStatus) bool { return n.GetName() == s.cellStatus.GetNode() }) + 1
	text := fmt.Sprintf("clientPort=%s\nminSessionTimeout=%d\nmaxSessionTimeout=%d\nserverId=%d\n",
		port, minTimeout.Milliseconds(), MaxSessionTimeout.Milliseconds(), id)
	if members := formatMembership(s.cellStatus); members != "" {
		text += "membership: \n" + members + "\n"
	}
	return text
}

// voters returns the voting members of the cell, sorted by name.
func voters(cell *api.StatusResponse) []*api.NodeStatus {
	list := slices.DeleteFunc(slices.Clone(cell.GetNodes()), (*api.NodeStatus).GetLearner)
	slices.SortFunc(list, func(a, b *api.NodeStatus) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

// readMembership returns the data of znode.Config.
func (c cellClient) readMembership(ctx context.Context) (string, error) {
	cell, e := c.local.Overview(ctx, c.caller)
	if e != nil {
		return "", cellError{e}
	}
	return formatMembership(cell), nil
}

// formatMembership lists the nodes in the format of ZooKeeper's dynamic configuration. As with ZooKeeper, the list is empty for
// a single node. It is also empty if any address is unknown.
//
// Client addresses are listed only if the cell's setting enables that, because Curator replaces its connection string with them,
// which drops its chroot and bypasses its load balancer.
func formatMembership(cell *api.StatusResponse) string {
	var b strings.Builder
	list := voters(cell)
	for i, n := range list {
		_, port, err := net.SplitHostPort(n.GetEndpoint())
		if err != nil || len(list) == 1 || n.GetPeer() == "" {
			return ""
		}
		// The format requires an election port that differs from the peer port, so the client port stands in for it.
		fmt.Fprintf(&b, "server.%d=%s:%s:participant", i+1, n.GetPeer(), port)
		if cell.GetZookeeperAddresses() == "on" {
			b.WriteString(";" + n.GetEndpoint())
		}
		b.WriteByte('\n')
	}
	if b.Len() > 0 {
		fmt.Fprintf(&b, "version=%x", crc32.ChecksumIEEE([]byte(b.String())))
	}
	return b.String()
}

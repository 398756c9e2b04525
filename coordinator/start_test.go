package coordinator

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestJoinRequestIsIgnoredWhileStarting checks that a node ignores a join request that arrives before its cell has a Raft group.
func TestJoinRequestIsIgnoredWhileStarting(t *testing.T) {
	s := &Server{groupAttached: make(chan struct{})}
	s.handleJoinRequest("n2", "127.0.0.1:7754") // would panic if it reached the missing cell
}

func TestStartRejectsInvalidConfig(t *testing.T) {
	good := func() Config {
		return Config{
			Name: "n1", DataDir: t.TempDir(), ListenClient: "127.0.0.1:0", ListenPeer: "127.0.0.1:0",
			InitialCluster: []Member{{"n1", "127.0.0.1:7001"}, {"n2", "127.0.0.1:7002"}},
		}
	}
	for _, x := range []struct {
		name   string
		change func(*Config)
		want   string
	}{
		{"no name", func(c *Config) { c.Name = "" }, `Name: invalid name ""`},
		{"unlisted name", func(c *Config) { c.Name = "n3" }, `this node ("n3") is not listed`},
		{"two of one name", func(c *Config) { c.InitialCluster[1].Name = "n1" }, `duplicate node name "n1"`},
		{
			"two of one address", func(c *Config) { c.InitialCluster[1].Peer = "127.0.0.1:7001" },
			`nodes "n1" and "n2" have the same address 127.0.0.1:7001`,
		},
		{"no cluster", func(c *Config) { c.InitialCluster = nil }, "0 nodes are listed: the list must have 1 to 15"},
		{"no directory", func(c *Config) { c.DataDir = "" }, "DataDir is required"},
		{
			"bad address", func(c *Config) { c.ListenClient = "localhost" },
			`ListenClient: invalid address "localhost": it must be host:port`,
		},
		{"bad port", func(c *Config) { c.ListenPeer = "localhost:99999" }, `port "99999" must be a number up to 65535`},
		{"peer at port 0", func(c *Config) { c.InitialCluster[1].Peer = "h:0" }, "the port must be between 1 and 65535"},
		{"everywhere", func(c *Config) { c.ListenClient = "0.0.0.0:0" }, "AdvertiseClient is required"},
		{"rejoin alone", func(c *Config) { c.InitialCluster, c.Rejoin = c.InitialCluster[:1], true }, "list the existing members too"},
		{
			"bootstrap without an unlisted node", func(c *Config) { c.BootstrapWithout = []string{"n3"} },
			`cannot bootstrap without "n3" (FoundWithout): it must be another node`,
		},
		{"bootstrap without a quorum", func(c *Config) { c.BootstrapWithout = []string{"n2"} }, "cannot bootstrap without 1 of 2 nodes"},
		{"small queue", func(c *Config) { c.MaxQueueBytes = 1 }, "MaxQueueBytes is 1: it must be at least 8388608"},
		{"small quota", func(c *Config) { c.Settings.QuotaBytes = 5 }, "Settings: a quota of 5 bytes: 1048576 to"},
		{"negative time", func(c *Config) { c.RequestTimeout = -1 }, "Patience is -1ns: it must be at least 1ms"},
	} {
		cfg := good()
		x.change(&cfg)
		s, err := Start(cfg)
		if err == nil {
			_ = s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("Start with an invalid Config (case %q) returned the error %v, want an error with %q", x.name, err, x.want)
		}
	}
}

// TestSecondNodeCannotUsePortOrDataDirOfRunningNode checks that a started node advertises its address, handles join requests, and
// keeps its port and its data directory from other nodes.
func TestSecondNodeCannotUsePortOrDataDirOfRunningNode(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	h := connectClient(t, c.addressOf(0)).hello
	got := [4]string{h.GetNode(), h.GetCell(), h.GetVersion(), h.GetLeader().GetEndpoint()}
	if want := [4]string{"n1", "default", "test", c.addressOf(0)}; got != want {
		t.Errorf("the hello's node, cell, version and leader endpoint are %q, want %q", got, want)
	}
	started := c.nodes[0]
	started.handleJoinRequest("n1", started.PeerAddress()) // n1 is already a member
	select {
	case <-started.groupAttached:
	default:
		t.Error("the channel groupAttached is still open after Start, want it closed so that join requests are handled")
	}
	_, err := Start(Config{
		Name: "n9", DataDir: t.TempDir(), ListenClient: c.addressOf(0), ListenPeer: "127.0.0.1:0",
		InitialCluster: []Member{{"n9", "127.0.0.1:7009"}},
	})
	if err == nil || !strings.Contains(err.Error(), "cannot open the client port on "+c.addressOf(0)) {
		t.Errorf("Start on a port in use = %v, want an error that it cannot open the client port", err)
	}
	_, err = Start(Config{
		Name: "n1", DataDir: c.nodes[0].cfg.DataDir, ListenClient: "127.0.0.1:0", ListenPeer: "127.0.0.1:0", InitialCluster: c.members,
	})
	if err == nil || !strings.Contains(err.Error(), "cannot use data directory") {
		t.Errorf("Start with a data directory in use = %v, want an error that it cannot use the directory", err)
	}
}

// TestStatusNamesMissingPeerBeforeBootstrap checks that the status of a node that waits for its peers to bootstrap the cell says what
// it is waiting for, because it has no members to show.
func TestStatusNamesMissingPeerBeforeBootstrap(t *testing.T) {
	checkGoroutines(t)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = free.Close() }) // the port of n2 is taken, and no node answers there
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, err := Start(Config{
		Name: "n1", DataDir: t.TempDir(), ListenClient: "127.0.0.1:0", ListenPeer: peer.Addr().String(), PeerListener: peer,
		InitialCluster: []Member{{"n1", peer.Addr().String()}, {"n2", free.Addr().String()}}, Log: testLog{t},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	a := connectClient(t, s.ClientAddress())
	eventually(t, "the status to name the missing node", func() bool {
		waits := a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetLevelWaits()
		return strings.HasPrefix(waits, "the cluster is not formed yet on n1: waiting for n2 at "+free.Addr().String())
	})
}

func TestWaitingNodeNamesTheCommandWithItsAdvertisedAddress(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.killNode(2)
		for _, join := range []bool{false, true} {
			moved := testnet.Listen(t, reserveAddress(t))
			c.change = func(cfg *Config) { cfg.DataDir, cfg.AdvertisePeer, cfg.Join = t.TempDir(), moved.Addr().String(), join }
			s, want := c.startNode(2, moved), "conch members replace n3 "+moved.Addr().String()
			eventually(t, "the advice "+want, func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				return strings.Contains(fmt.Sprint(s.CheckReady(ctx)), want)
			})
			c.killNode(2)
		}
	})
}

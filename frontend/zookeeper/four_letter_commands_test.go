package zookeeper

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestConfigZnodeListsClientAddressesOnlyIfEnabled checks that a new cell lists its nodes without client addresses, and that the setting
// adds them.
func TestConfigZnodeListsClientAddressesOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 2, Frontend("default"))
		p := sendConnect(t, nodes[0], connectRequest{timeoutMillis: 12_000})
		config := p.mustSucceed(readPathOp(opGetData, znode.Config, true)).Text()
		if strings.Count(config, ":participant\n") != 2 {
			t.Errorf("a new cell has the configuration %q, want 2 participants without client addresses", config)
		} else if conf := sendFourLetterCommand(t, nodes[0], "conf"); strings.Contains(conf, ";") {
			t.Errorf("conf returned %q for a new cell, want no client address", conf)
		}
		frontendtest.Request[*api.ConfigureResponse](nodes[0], &api.ConfigureRequest{ZookeeperAddresses: "on"})
		p.receiveMessage()
		if len(p.events) != 1 || p.events[0] != "set "+znode.Config {
			t.Errorf("enabling the client addresses caused the watch events %q, want only \"set %s\"", p.events, znode.Config)
		}
		if config := p.mustSucceed(readPathOp(opGetData, znode.Config, false)).
			Text(); !strings.Contains(config, ":participant;"+nodes[1].ClientAddress()+"\n") {
			t.Errorf("with addresses enabled, the configuration is %q, want it to list %s", config, nodes[1].ClientAddress())
		}
	})
}

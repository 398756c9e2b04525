package zookeeper

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/frontend/frontendtest"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// TestConfig checks that a new cell lists its nodes without client addresses, and that the setting adds them.
func TestConfig(t *testing.T) {
	t.Parallel()
	nodes := frontendtest.Cluster(t, 2, Front("default"))
	p := sendConnect(t, nodes[0], connectRequest{timeoutMillis: 12_000})
	config := p.mustSucceed(readPathOp(opGetData, znode.Config, true)).Text()
	if strings.Count(config, ":participant\n") != 2 || strings.Contains(sendFourLetterCommand(t, nodes[0], "conf"), ";") {
		t.Errorf("a new cell has the configuration %q", config)
	}
	frontendtest.Ask[*api.ConfigureResponse](nodes[0], &api.ConfigureRequest{ZookeeperAddresses: "on"})
	p.receiveMessage()
	if len(p.events) != 1 || p.events[0] != "set "+znode.Config {
		t.Errorf("the setting causes the events %q", p.events)
	}
	if config := p.mustSucceed(readPathOp(opGetData, znode.Config, false)).
		Text(); !strings.Contains(config, ":participant;"+nodes[1].ClientAddress()+"\n") {
		t.Errorf("with the setting, the configuration is %q", config)
	}
}

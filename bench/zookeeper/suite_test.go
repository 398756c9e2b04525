package zookeeper_test

import (
	"testing"

	"github.com/conch-lock/conch/bench/system/systemtest"
	"github.com/conch-lock/conch/bench/zookeeper"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestZooKeeperBenchmarkDriverPassesConformanceSuite(t *testing.T) {
	tier.Require(t, tier.ThirdParty, "starts ZooKeeper servers")
	systemtest.Run(t, &zookeeper.System{})
}

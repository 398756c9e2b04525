package compat_test

import (
	"testing"

	"github.com/conch-lock/conch/bench/compat"
	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/system/systemtest"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestConchViaEtcdAndZooKeeperAPIsPassesConformanceSuite(t *testing.T) {
	tier.Require(t, tier.ThirdParty, "starts two clusters, and waits longer than their session TTLs")
	for _, sys := range []system.System{compat.Etcd(conch.System{}), compat.ZooKeeper(conch.System{})} {
		t.Run(sys.Name(), func(t *testing.T) { systemtest.Run(t, sys) })
	}
}

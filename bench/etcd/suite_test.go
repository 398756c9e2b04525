package etcd_test

import (
	"testing"

	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/bench/system/systemtest"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestEtcdBenchmarkDriverPassesConformanceSuite(t *testing.T) {
	tier.Require(t, tier.ThirdParty, "builds and starts etcd servers")
	systemtest.Run(t, &etcd.System{})
}

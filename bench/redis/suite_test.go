package redis_test

import (
	"testing"

	"github.com/conch-lock/conch/bench/redis"
	"github.com/conch-lock/conch/bench/system/systemtest"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestRedisBenchmarkDriverPassesConformanceSuite(t *testing.T) {
	tier.Require(t, tier.ThirdParty, "starts a Redis server")
	systemtest.Run(t, &redis.System{})
}

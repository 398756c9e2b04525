package redis

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestHeldLocksCanBeRenewedAndReleasedWhenStorageIsFull(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		c := dialRedis(t, n)
		c.Expect("SET lock me NX EX 600 → +OK", "SET short me EX 600 → +OK", "ZADD permits 1 a 2 b → :2", "EXPIRE permits 600 → :1")
		foreign := frontendtest.Request[*api.OpenSessionResponse](n, &api.OpenSessionRequest{
			Nonce: []byte("0123456789abcdef"), TtlMs: 3_600_000,
		}).GetSession()
		frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put("redis/foreign", []byte("v"), foreign)}})
		n.Fill()
		c.Expect(
			"EXPIRE lock 3000000 → :1", "TTL lock → :3000000", "SET lock me XX EX 900 → +OK", "TTL lock → :900",
			"SET lock longer XX EX 60 → -OOM…", "TTL lock → :900",
			"ZREM permits a → :1", "ZADD permits 3 b → :0", "ZADD permits 4 c → -OOM…", "TTL permits → :600",
			"EXPIRE foreign 60 → -OOM…", "TTL foreign → :3600", // another API's client relies on the TTL of its session
			"PEXPIRE short 1 → :1")
		expectPipeline(t, c, "SET new me NX EX 60 → -OOM…", "EXPIRE lock 600 → :1", "EXPIRE permits 900 → :1",
			"SET new me → -OOM…", "DEL lock → :1")
		poll.Eventually(t, "the expiry of a key whose TTL was shortened", func() bool { return c.Do("GET", "short") == "$-1" })
	})
}

func TestHeldLockCanBeRenewedAndReleasedAtSessionQuota(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.EnableAuth()
	n.Grant("ann", "client", "under redis")
	n.Limit("ann", &api.RightsAmounts{Sessions: 1})
	dialRedis(t, n).Expect("AUTH "+n.Token("ann")+" → +OK", "SET lock me NX EX 60 → +OK", "SET other me NX EX 60 → -ERR…",
		"EXPIRE lock 600 → :1", "TTL lock → :600", "DEL lock → :1")
}

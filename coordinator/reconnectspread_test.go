package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestReconnectJitterHintCountsRemoteClientsOfAllCells checks that the hint for spreading reconnects depends on the clients
// that would reconnect. The clients of every cell count, but the in-process streams of frontends do not.
func TestReconnectJitterHintCountsRemoteClientsOfAllCells(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		const clients = 300
		n := newMemNode(t, nil)
		createCells(t, n.Server, "other")
		c := n.connectClient()
		session, keepAlives := c.openSession(time.Minute), uint64(0)
		spreadMillis := func() uint32 {
			keepAlives++
			c.sendKeepAlive(session, keepAlives)
			return c.awaitEvent("the acknowledgement", func(r *api.Response) bool { return r.GetAlive() != nil }).
				GetAlive().GetReconnectSpreadMs()
		}

		local := &Local{server: n.Server}
		for range clients {
			defer local.Stream(Caller{}).Close()
		}
		if got := spreadMillis(); got != 0 {
			t.Errorf("with one client and %d in-process streams, the reconnect spread is %d ms, want 0", clients, got)
		}

		var others []*sdk.Client
		for range clients - 1 {
			other, err := sdk.Dial(t.Context(), sdk.Config{
				Cell: "other", Endpoints: []string{memNodeAddress}, Dial: n.host.Dial,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			others = append(others, other)
		}
		eventually(t, "a spread of half a millisecond per client", func() bool { return spreadMillis() == clients/2 })

		for _, other := range others {
			_ = other.Close()
		}
		eventually(t, "no spread once the clients have left", func() bool { return spreadMillis() == 0 })
	})
}

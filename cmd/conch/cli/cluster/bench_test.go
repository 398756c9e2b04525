package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestBenchKeysAreDeletedInBatches checks that the keys that a benchmark left behind are deleted in batches, however many there are.
func TestBenchKeysAreDeletedInBatches(t *testing.T) {
	for keys, want := range map[int]int{0: 0, 1: 1, 10: 1, 11: 2, 95: 10} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			c.Put("l", "stays", 0)
			for i := range keys {
				c.Put(fmt.Sprint("k/", i), "", 0)
			}
			memcell.On(c, func(q *api.RangeRequest) memcell.Fault {
				q.Limit = 10
				return memcell.Fault{}
			})
			err := deleteAll(clitest.ClientOf(t, c), sdk.Prefix("k/"), time.Minute)
			left := c.Ask(&api.RangeRequest{Key: []byte("k"), RangeEnd: []byte("m")}).GetRange().GetKvs()
			txns := len(memcell.Asked[*api.TxnRequest](c))
			if err != nil {
				t.Errorf("with %d keys: deleteAll failed: %v", keys, err)
			}
			if len(left) != 1 || string(left[0].Key) != "l" {
				t.Errorf("with %d keys: the remaining keys are %v, want only l", keys, left)
			}
			if txns != want {
				t.Errorf("deleteAll of %d keys sent %d transactions, want %d", keys, txns, want)
			}
		})
	}
}

package locking

import (
	"cmp"
	"fmt"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestFindKeyLocksListsLocksHeldByEtcdAndZooKeeperClients(t *testing.T) {
	c := clitest.NewCell(t)
	first, second := c.Session(nil), c.Session(nil)
	place := func(name string, session uint64) string { return fmt.Sprintf("%s/%x", name, session) }
	holds := c.Put(place("jobs/a", second), "", second)
	for _, name := range []string{"jobs/a", "jobs/gone", "other"} {
		c.Put(place(name, first), "", first)
	}
	c.Put("jobs/registered", "", first)
	c.Put("zk/jobs//", "", 0)
	leads := c.Put("zk/jobs//b-0000000004", "node\nhost", first)
	c.Put("zk/jobs//a-0000000005", "", second)
	memcell.On(c, func(q *api.RangeRequest) memcell.Fault {
		if string(q.Key) == "jobs/gone/" {
			c.Delete(place("jobs/gone", first)) // The lock is released during the listing.
		}
		q.Limit = cmp.Or(q.Limit, 2)
		return memcell.Fault{}
	})
	for prefix, want := range map[string]report.KeyLock{
		"jobs/": {Name: "jobs/a", Session: sdk.SessionID(second), Revision: holds, Waiting: 1},
		"zk/":   {Name: "zk/jobs/", Session: sdk.SessionID(first), Revision: leads, Value: "host", Waiting: 1},
	} {
		got, err := findKeyLocks(t.Context(), clitest.ClientOf(t, c), prefix)
		if err != nil || !reflect.DeepEqual(got, []report.KeyLock{want}) {
			t.Errorf("findKeyLocks(%q) = %+v, error %v, want only %+v and no error", prefix, got, err, want)
		}
	}
}

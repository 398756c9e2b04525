package etcd

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conch-lock/conch/testkit/poll"
)

// TestMaintenanceAndMemberAPIsReportClusterStateAndMoveLeader sends the requests with which etcdctl and dashboards inspect a cluster.
func TestMaintenanceAndMemberAPIsReportClusterStateAndMoveLeader(t *testing.T) {
	nodes := startOwnCluster(t, 3)
	c := dialEtcd(t, nodes.Endpoints()...)
	putKeys(t, c, "operators/", 3000, 1000)
	list := must[*clientv3.MemberListResponse](t)(c.MemberList(timeoutContext(t)))
	if len(list.Members) != 3 {
		t.Fatalf("MemberList returned %v, want 3 members", list.Members)
	}
	revision := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "operators/")).Header.Revision
	sums := map[uint32]bool{}
	var leader uint64
	for _, m := range list.Members {
		if m.Name == "" {
			t.Errorf("MemberList returned the member %v with an empty name, want a name", m)
			continue
		}
		if len(m.ClientURLs) != 1 || len(m.PeerURLs) != 1 {
			t.Errorf("%s has the client URLs %q and the peer URLs %q, want one of each", m.Name, m.ClientURLs, m.PeerURLs)
			continue
		}
		one := dialEtcd(t, m.ClientURLs[0])
		must[*clientv3.GetResponse](t)(one.Get(timeoutContext(t), "operators/")) // After this read, the node has caught up.
		st := must[*clientv3.StatusResponse](t)(one.Status(timeoutContext(t), m.ClientURLs[0]))
		if st.Header.MemberId != m.ID {
			t.Errorf("%s reports the member ID %x, want %x", m.Name, st.Header.MemberId, m.ID)
		}
		if st.Version != "3.6.0" {
			t.Errorf("%s reports the version %q, want 3.6.0", m.Name, st.Version)
		}
		if st.Leader == 0 {
			t.Errorf("%s reports no leader, want one", m.Name)
		}
		if leader != 0 && st.Leader != leader {
			t.Errorf("%s reports the leader %x, want %x as the previous member does", m.Name, st.Leader, leader)
		}
		if st.DbSize < 3_000_000 {
			t.Errorf("%s reports a database of %d bytes, want at least 3,000,000", m.Name, st.DbSize)
		}
		if st.RaftIndex == 0 {
			t.Errorf("%s reports the Raft index 0, want a positive index", m.Name)
		}
		leader = st.Leader
		h := must[*clientv3.HashKVResponse](t)(one.HashKV(timeoutContext(t), m.ClientURLs[0], revision))
		sums[h.Hash] = true
		must[*clientv3.DefragmentResponse](t)(one.Defragment(timeoutContext(t), m.ClientURLs[0]))
	}
	if len(sums) != 1 {
		t.Errorf("HashKV of revision %d returned %d different hashes on the members, want the same hash on all", revision, len(sums))
	}
	putKeys(t, c, "operators/", 1, 1)
	// HashKV uses the node's own revision, so the node must first catch up with the change.
	must[*clientv3.GetResponse](t)(dialEtcd(t, nodes.Endpoints()[0]).Get(timeoutContext(t), "operators/"))
	if h := must[*clientv3.HashKVResponse](t)(c.HashKV(timeoutContext(t), nodes.Endpoints()[0], 0)); sums[h.Hash] {
		t.Error("HashKV returned the same hash after a write, want a different hash")
	}
	for _, m := range list.Members {
		if m.ID == leader {
			continue
		}
		must[*clientv3.MoveLeaderResponse](t)(c.MoveLeader(timeoutContext(t), m.ID))
		if st := must[*clientv3.StatusResponse](t)(c.Status(timeoutContext(t), m.ClientURLs[0])); st.Leader != m.ID {
			t.Errorf("the leader after MoveLeader is %x, want %x", st.Leader, m.ID)
		}
		break
	}
	if r := must[*clientv3.AlarmResponse](t)(c.AlarmList(timeoutContext(t))); len(r.Alarms) != 0 {
		t.Errorf("AlarmList returned %v, want no alarms", r.Alarms)
	}
	// A membership change that Conch does differently is rejected, and the error names the command to use instead.
	if _, err := c.MemberAdd(timeoutContext(t), []string{"http://127.0.0.1:1"}); !strings.Contains(fmt.Sprint(err), "conch members add") {
		t.Errorf("MemberAdd returned %v, want an error that names conch members add", err)
	}
	_, err := c.MemberUpdate(timeoutContext(t), leader, []string{"http://127.0.0.1:1"})
	if !strings.Contains(fmt.Sprint(err), "conch serve --advertise-peer") {
		t.Errorf("MemberUpdate returned %v, want an error that names conch serve --advertise-peer", err)
	}
	if _, err := c.MemberPromote(timeoutContext(t), leader); !errors.Is(err, rpctypes.ErrMemberNotLearner) {
		t.Errorf("MemberPromote of a voter returned %v, want %v", err, rpctypes.ErrMemberNotLearner)
	}
	if r := must[*clientv3.AuthStatusResponse](t)(c.AuthStatus(timeoutContext(t))); r.Enabled {
		t.Error("AuthStatus reports that authentication is enabled, want disabled")
	}
}

// TestNoSpaceAlarmIsRaisedAtQuotaAndEndsAfterSpaceIsFreed checks that at its storage quota, the cell rejects the same requests as etcd, and
// recovers by itself when there is space again.
func TestNoSpaceAlarmIsRaisedAtQuotaAndEndsAfterSpaceIsFreed(t *testing.T) {
	c := dialEtcd(t, startOwnCluster(t, 1, "--quota=1MiB").Endpoints()...)
	value, keys := strings.Repeat("v", 50_000), 0
	fill := func() {
		var err error
		for ; err == nil; keys++ {
			_, err = c.Put(timeoutContext(t), fmt.Sprint("full/", keys), value)
		}
		if !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Fatalf("filling the store ended with %v, want %v", err, rpctypes.ErrNoSpace)
		}
	}
	alarmed := func() bool {
		r := must[*clientv3.AlarmResponse](t)(c.AlarmList(timeoutContext(t)))
		return len(r.Alarms) == 1 && r.Alarms[0].Alarm == etcdserverpb.AlarmType_NOSPACE
	}
	poll.Eventually(t, "the alarm", func() bool {
		fill() // Fill the cell repeatedly, because it frees space by dropping history.
		return alarmed()
	})
	last := must[*clientv3.DeleteResponse](t)(c.Delete(timeoutContext(t), "full/", clientv3.WithPrefix())).Header.Revision
	// The cell also compacts automatically, so the revision may be compacted already.
	if _, err := c.Compact(timeoutContext(t), last); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		t.Fatalf("Compact returned %v, want no error or %v", err, rpctypes.ErrCompacted)
	}
	must[*clientv3.AlarmResponse](t)(c.AlarmDisarm(timeoutContext(t), &clientv3.AlarmMember{}))
	poll.Eventually(t, "a write to succeed again", func() bool {
		_, err := c.Put(timeoutContext(t), "full", "v")
		return err == nil
	})
	poll.Eventually(t, "the end of the alarm", func() bool { return !alarmed() })
}

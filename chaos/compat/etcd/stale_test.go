package etcd

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// TestNodeWithoutQuorumEndsWatchStreams checks that a node without a quorum ends its watch streams, and that clientv3 resumes its watches.
func TestNodeWithoutQuorumEndsWatchStreams(t *testing.T) {
	t.Parallel()
	nodes := startOwnCluster(t, 2)
	c := dialEtcd(t, nodes.Endpoints()[0])
	plain := c.Watch(t.Context(), "k", clientv3.WithCreatedNotify())
	nextResponse(t, plain)
	strict := c.Watch(clientv3.WithRequireLeader(t.Context()), "k", clientv3.WithCreatedNotify())
	nextResponse(t, strict)
	raw := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(c.ActiveConnection()).Watch(timeoutContext(t)))
	err := raw.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
	if err != nil {
		t.Fatal(err)
	}
	must[*pb.WatchResponse](t)(raw.Recv())

	other := nodes.Nodes()[1]
	if err := other.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := raw.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("after quorum was lost, Recv on the watch stream returned the error %v, want the code Unavailable", err)
	}
	if r := nextResponse(t, strict); !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("the watch that requires a leader ended with %v, want %v", r.Err(), rpctypes.ErrNoLeader)
	}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	if err := nodes.Healthy(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	revision := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "k", "v")).Header.Revision
	if got := nextEvents(t, plain, 1)[0].Kv.ModRevision; got != revision {
		t.Errorf("the resumed watch delivered revision %d, want %d", got, revision)
	}
}

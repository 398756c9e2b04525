package source

import (
	"context"
	"errors"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/conch-lock/conch/testkit/testenv"
)

// old is a fake etcd with one key, created at revision 2. Like versions before 3.4.25 and 3.5.8, it responds to progress
// requests even while a watch is behind.
type old struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	revision int64
	change   *mvccpb.Event // of the key; a watch gets it late. Nil: there is none
}

func (o *old) header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: o.revision} }

// Range implements [pb.KVServer].
func (o *old) Range(_ context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	r, kv := &pb.RangeResponse{Header: o.header(), Count: 1}, &mvccpb.KeyValue{ModRevision: 2}
	if o.change != nil && (q.GetRevision() == 0 || q.GetRevision() >= o.change.GetKv().GetModRevision()) {
		kv = o.change.GetKv()
		if o.change.GetType() == mvccpb.Event_DELETE {
			r.Count = 0
		}
	}
	if r.Count > 0 && !q.GetCountOnly() && kv.GetModRevision() >= q.GetMinModRevision() {
		r.Kvs = append(r.Kvs, kv)
	}
	return r, nil
}

// Watch implements [pb.WatchServer].
func (o *old) Watch(s pb.Watch_WatchServer) error {
	for n := 0; ; n++ {
		if _, err := s.Recv(); err != nil {
			return err
		}
		r := &pb.WatchResponse{Header: o.header(), Created: n == 0}
		if n == minProgressResponses+2 && o.change != nil {
			r.Events = append(r.Events, o.change)
		} else if n > 0 {
			r.WatchId = -1
		}
		if err := s.Send(r); err != nil {
			return err
		}
	}
}

func (o *old) dial(t *testing.T) *Etcd {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, o)
	pb.RegisterWatchServer(server, o)
	go func() { _ = server.Serve(l) }() // until Stop
	t.Cleanup(server.Stop)
	e, err := Dial(Config{Address: l.Addr().String(), RequestTimeout: testenv.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// TestReadingChangesIgnoresPrematureProgressNotification checks that reading ends when the changes have arrived, and not when etcd
// first reports progress.
func TestReadingChangesIgnoresPrematureProgressNotification(t *testing.T) {
	kv := &mvccpb.KeyValue{Key: []byte("k"), ModRevision: 5}
	for name, change := range map[string]*mvccpb.Event{"none": nil, "put": {Kv: kv}, "delete": {Type: mvccpb.Event_DELETE, Kv: kv}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			last, interrupt := context.WithCancel(t.Context())
			interrupt()
			told := false
			each := func([]*mvccpb.Event) error {
				told = true
				return nil
			}
			revision, err := (&old{revision: 9, change: change}).dial(t).
				Changes(t.Context(), last, Follow{Range: Prefix("k"), After: 3, Each: each})
			if err != nil || revision != 9 {
				t.Errorf("Changes returned revision %d, error %v, want revision 9 and no error", revision, err)
			}
			if want := change != nil; told != want {
				described := map[bool]string{true: "a change", false: "no change"}
				t.Errorf("Changes delivered %s, want %s", described[told], described[want])
			}
		})
	}
}

// TestReadingChangesFailsIfEtcdIsBehindStartRevision checks that a restored etcd is detected when the watch starts, before it reuses the
// lost revisions for other changes.
func TestReadingChangesFailsIfEtcdIsBehindStartRevision(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if _, err := (&old{revision: 9}).dial(t).Changes(ctx, t.Context(), Follow{Range: Prefix("k"), After: 20}); !errors.Is(err, ErrOlder) {
		t.Errorf("Changes after a revision that etcd does not have returned %v, want %v", err, ErrOlder)
	}
}

package etcdmodel

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conch-lock/conch/frontend/etcd/watching/reader"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestRandomWatchesOnConchPassWatchChecker checks everything that Conch sends to a client with random watches. No fault is accepted.
func TestRandomWatchesOnConchPassWatchChecker(t *testing.T) {
	tier.Require(t, tier.CI, "starts real servers")
	checkRandomWatches(t, func() reader.Server { return &watchedServer{etcdSystem: newEtcdFrontend(t), ctx: t.Context()} })
}

// TestRandomWatchesOnRealEtcdPassWatchChecker shows that the checker demands nothing beyond etcd's behavior, apart from etcd's known
// faults and the races that [orderedServer] avoids. No code of Conch's server runs: a failure means that the checker is too strict, or
// that etcd has another race.
func TestRandomWatchesOnRealEtcdPassWatchChecker(t *testing.T) {
	tier.Require(t, tier.Compat, "tests etcd and not Conch, and depends on races inside etcd")
	start := func() reader.Server {
		etcd := dialEtcd(t, serveEtcd(t).Clients[0].Addr().String())
		return &orderedServer{etcdSystem: etcd, ctx: t.Context()}
	}
	checkRandomWatches(t, start, reader.PrevLacks, reader.EarlierProgress, reader.EarlierEvents, reader.Unfragmented)
}

func checkRandomWatches(t *testing.T, start func() reader.Server, accepted ...reader.Fault) {
	for n := range uint64(*runs) {
		if err := reader.Run(*seed+n, *steps, start(), accepted...); err != nil {
			t.Fatalf("the random watches with -seed %d failed the watch checker: %v", *seed+n, err)
		}
	}
}

// watchedServer is a server with a client that has a watch stream. It implements [reader.Server].
type watchedServer struct {
	*etcdSystem
	ctx       context.Context
	conn      *grpc.ClientConn
	stream    pb.Watch_WatchClient
	cancel    func()
	responses chan *pb.WatchResponse
}

func (w *watchedServer) Put(keys []string, value string) int64 {
	var ops []clientv3.Op
	for _, k := range keys {
		ops = append(ops, clientv3.OpPut(k, value))
	}
	r, err := w.c.Txn(w.ctx).Then(ops...).Commit()
	w.requireNoError(err)
	return r.Header.Revision
}

func (w *watchedServer) Delete(key, end string) int64 {
	r, err := w.c.Delete(w.ctx, key, clientv3.WithRange(end))
	w.requireNoError(err)
	return r.Header.Revision
}

func (w *watchedServer) Compact(revision int64) {
	_, err := w.c.Compact(w.ctx, revision)
	w.requireNoError(err)
}

func (w *watchedServer) Open() {
	if w.conn != nil {
		w.cancel()
		_ = w.conn.Close()
	}
	var err error
	w.conn, err = grpc.NewClient(w.c.Endpoints()[0], grpc.WithTransportCredentials(insecure.NewCredentials()),
		// Small windows make the server notice a slow reader.
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	w.requireNoError(err)
	ctx, end := context.WithCancel(w.ctx)
	stream, err := pb.NewWatchClient(w.conn).Watch(ctx)
	w.requireNoError(err)
	came := make(chan *pb.WatchResponse)
	go func() { // The goroutine ends with the stream.
		for {
			r, err := stream.Recv()
			if err != nil {
				return
			}
			select {
			case came <- r:
			case <-ctx.Done():
				return
			}
		}
	}()
	w.stream, w.cancel, w.responses = stream, end, came
}

func (w *watchedServer) Send(q *pb.WatchRequest) { w.requireNoError(w.stream.Send(q)) }

func (w *watchedServer) Receive(wait bool) *pb.WatchResponse {
	most := time.Millisecond
	if wait {
		most = testenv.Timeout / 1000
	}
	select {
	case r := <-w.responses:
		return r
	case <-time.After(most):
		return nil
	}
}

func (w *watchedServer) requireNoError(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(fmt.Errorf("a request to the watched server failed: %w", err))
	}
}

package etcdmodel

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conch-lock/conch/testkit/testenv"
)

// orderedServer delays each put, delete and progress request until all create and cancel requests have their responses. It reads ahead
// to find them, so etcd sees a slow reader less often. Conch must pass without the delay, which avoids two races in etcd's
// etcdserver/api/v3rpc/watch.go:
//
//   - etcd reads the revision for a "created" response after it has started the watch. The watch can receive a write in between, although
//     the response says that the watch starts after that write.
//   - A progress notification can overtake a "canceled" response, and then covers changes that the canceled watch has not received.
type orderedServer struct {
	watchedServer
	needsBarrier   bool                // A create or cancel request was sent since the last barrier.
	pendingCreates int                 // The number of create requests whose responses are not yet read.
	readAhead      []*pb.WatchResponse // Responses that a barrier has read, and that Receive has not yet returned.
}

func (o *orderedServer) Put(keys []string, value string) int64 {
	o.barrier()
	return o.watchedServer.Put(keys, value)
}

func (o *orderedServer) Delete(key, end string) int64 {
	o.barrier()
	return o.watchedServer.Delete(key, end)
}

func (o *orderedServer) Open() {
	o.needsBarrier, o.pendingCreates, o.readAhead = false, 0, nil
	o.watchedServer.Open()
}

func (o *orderedServer) Send(q *pb.WatchRequest) {
	if q.GetProgressRequest() != nil {
		o.barrier()
	} else {
		o.needsBarrier = true
	}
	if q.GetCreateRequest() != nil {
		o.pendingCreates++
	}
	o.watchedServer.Send(q)
}

func (o *orderedServer) Receive(wait bool) *pb.WatchResponse {
	if len(o.readAhead) == 0 {
		return o.readStream(wait)
	}
	r := o.readAhead[0]
	o.readAhead = o.readAhead[1:]
	return r
}

func (o *orderedServer) readStream(wait bool) *pb.WatchResponse {
	r := o.watchedServer.Receive(wait)
	if r.GetCreated() {
		o.pendingCreates--
	}
	return r
}

// barrier sends an invalid create request and reads up to its rejection, which follows the responses to all earlier create and cancel
// requests. Counting those responses would not work, because etcd does not answer a request to cancel an unknown watch.
func (o *orderedServer) barrier() {
	if !o.needsBarrier {
		return
	}
	o.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{StartRevision: -1}}})
	for deadline := time.Now().Add(testenv.Timeout); o.pendingCreates > 0; {
		if time.Now().After(deadline) {
			o.t.Fatalf("after %v, %d requests to create a watch have no response from etcd, want 0", testenv.Timeout, o.pendingCreates)
		}
		if r := o.readStream(true); r != nil && o.pendingCreates > 0 {
			o.readAhead = append(o.readAhead, r)
		}
	}
	o.needsBarrier = false
}

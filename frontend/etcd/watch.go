package etcd

import (
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/etcd/watching"
)

// watchServer implements etcd's Watch service.
type watchServer struct {
	pb.UnimplementedWatchServer
	*server
}

// Watch serves a watch stream. The stream stays open after the client has closed its sending side, because JSON clients send
// only one request.
func (w *watchServer) Watch(client pb.Watch_WatchServer) error {
	ctx, end := w.streamContext(client.Context())
	defer end()
	inner := w.local.Stream(callerOf(ctx))
	defer inner.Close()
	s := &watchStream{server: w.server, client: client, cellStream: inner, sequencer: watching.New(), requests: make(chan *pb.WatchRequest)}
	_, s.reservation = w.local.Reading(ctx, callerOf(ctx))
	defer s.reservation.End()
	failed := make(chan error, 1)
	go func() { // the goroutine exits when the call ends
		if err := s.receiveRequests(ctx); !errors.Is(err, io.EOF) {
			failed <- err
			end()
		}
	}()
	err := s.serve(ctx)
	select {
	case err = <-failed:
	default:
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
	}
	if errors.Is(err, context.Canceled) || status.Code(err) == codes.Canceled {
		return rpctypes.ErrGRPCWatchCanceled
	}
	return err
}

// watchStream performs the I/O for a [watching.Stream]. Only the goroutine that runs serve sends to the client, so responses
// keep the order of the steps.
type watchStream struct {
	*server
	client        pb.Watch_WatchServer
	cellStream    *coordinator.LocalStream
	requests      chan *pb.WatchRequest
	sequencer     *watching.Stream
	reservation   *coordinator.Reading // counts buffered events of incomplete revisions against the memory budget
	reservedBytes int
}

// receiveRequests forwards the client's requests to the serve loop.
func (s *watchStream) receiveRequests(ctx context.Context) error {
	for {
		r, err := s.client.Recv()
		if err != nil {
			return err
		}
		select {
		case s.requests <- r:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// serve handles updates from the cell and requests from the client, until the stream ends.
func (s *watchStream) serve(ctx context.Context) error {
	atOnce := make(chan struct{})
	close(atOnce)
	for {
		// 1. Handle updates from the cell.
		list, e := s.cellStream.Take()
		if e != nil {
			return failoverError(e)
		}
		more := s.cellStream.Ready()
		if len(list) > 0 {
			more = atOnce
			updates, err := s.convertUpdates(ctx, list)
			if err != nil {
				return err
			}
			if s.reservedBytes > 0 { // a large revision is being buffered
				s.sequencer.LimitMemory(s.reservation.SpareMemory())
				s.sequencer.LimitBuffer(s.reservation.MaxBufferedBytes())
			}
			if err := s.executeStep(ctx, s.sequencer.HandleUpdates(updates, s.local.NodeStatus().Revision)); err != nil {
				return err
			}
		}
		// 2. Handle the client's next request, unless the stream is busy.
		requests := s.requests
		if s.sequencer.Busy() {
			requests = nil
		}
		select {
		case r := <-requests:
			if err := s.executeStep(ctx, s.sequencer.HandleRequest(r, s.local.NodeStatus().Revision)); err != nil {
				return err
			}
		case <-more:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// failoverError returns an Unavailable error, which makes clients resume their watches on another node.
func failoverError(e *api.Error) error {
	return status.Error(codes.Unavailable, "conch: "+e.GetMessage())
}

// executeStep sends a step's requests to the cell and its responses to the client.
func (s *watchStream) executeStep(ctx context.Context, step watching.Step) error {
	if n := s.sequencer.BufferedBytes() - s.reservedBytes; n > 0 {
		s.reservation.Add(ctx, n)
	} else {
		s.reservation.Read(-n)
	}
	s.reservedBytes = s.sequencer.BufferedBytes()
	for _, number := range step.Stop {
		err := s.cellStream.Send(ctx, &api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: number}}})
		if err != nil {
			return err
		}
	}
	if step.Start != nil {
		err := s.cellStream.Send(ctx, &api.Request{
			Id: step.Start.Number, Op: &api.Request_Watch{Watch: convertWatchRequest(step.Start.Request)},
		})
		if err != nil {
			return err
		}
	}
	if step.Confirm {
		s.cellStream.RequestProgress()
	}
	for _, r := range step.Responses {
		r.Header = s.header(uint64(r.GetHeader().GetRevision()))
		if err := s.client.Send(r); err != nil {
			return err
		}
	}
	return nil
}

func convertWatchRequest(r *pb.WatchCreateRequest) *api.WatchRequest {
	q := &api.WatchRequest{
		Key: r.GetKey(), RangeEnd: r.GetRangeEnd(), FromRevision: clampToUint(r.GetStartRevision()), ToCome: true,
		Prev: r.GetPrevKv(), Progress: r.GetProgressNotify(),
		SkipCompacted: true, // etcd does not compact by default, so its clients expect to resume after any quiet period
	}
	for _, f := range r.GetFilters() {
		q.NoPut = q.NoPut || f == pb.WatchCreateRequest_NOPUT
		q.NoDelete = q.NoDelete || f == pb.WatchCreateRequest_NODELETE
	}
	return q
}

// convertUpdates converts the cell's responses to watch updates. An error ends the stream.
func (s *watchStream) convertUpdates(ctx context.Context, list []*api.Response) ([]watching.Update, error) {
	compacted := s.local.NodeStatus().Compacted
	out := make([]watching.Update, 0, len(list))
	for _, r := range list {
		if r.GetId() == 0 && r.GetWatch() == nil { // a session or leader notification, which watches do not need
			continue
		}
		if r.GetError().GetCode() == api.Code_NO_LEADER {
			if requiresLeader(ctx) {
				return nil, rpctypes.ErrGRPCNoLeader
			}
			// Without a leader the start revision is unknown, and clients treat a rejected watch as final.
			return nil, failoverError(r.GetError())
		}
		out = append(out, convertUpdate(r, compacted, func(e *api.Error) string { return cancelReason(s.errorForCaller(ctx, e)) }))
	}
	return out, nil
}

func convertUpdate(r *api.Response, compacted uint64, reason func(*api.Error) string) watching.Update {
	resp := r.GetWatch()
	h := watching.Update{Watch: r.GetId(), Started: resp.GetStarted(), Revision: resp.GetRevision()}
	if list := resp.GetEvents(); len(list) > 0 {
		h.Events, h.Bytes = make([]*mvccpb.Event, len(list)), resp.SizeVT()
		for i, e := range list {
			h.Events[i] = toEtcdEvent(e, compacted)
		}
	}
	if e := r.GetError(); e.GetCode() == api.Code_COMPACTED {
		h.End = &watching.End{Compacted: e.GetRevision()}
	} else if e != nil {
		h.End = &watching.End{Reason: reason(e)}
	}
	return h
}

// toEtcdEvent converts a watch event. As with etcd, an event at or before the compacted revision has no PrevKv, which tells
// clients that they have fallen behind.
func toEtcdEvent(e *api.WatchEvent, compacted uint64) *mvccpb.Event {
	out := &mvccpb.Event{Kv: toEtcdKeyValue(e.GetKv())}
	if e.GetKv().GetModRevision() > compacted {
		out.PrevKv = toEtcdKeyValue(e.GetPrev())
	}
	if e.GetDeleted() {
		out.Type = mvccpb.Event_DELETE
	}
	return out
}

// cancelReason returns the CancelReason text for an error. As in etcd, authentication errors include the gRPC code, because
// older clients compare the whole text before they log in again.
func cancelReason(err error) string {
	for _, known := range [...]error{rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCPermissionDenied} {
		if errors.Is(err, known) {
			return err.Error()
		}
	}
	return status.Convert(err).Message()
}

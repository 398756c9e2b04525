package coordinator

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/service"
)

// LocalStream is an in-process client stream. Any number of goroutines may send on it, and one goroutine receives.
type LocalStream struct {
	stream         *stream
	releaseConn    func() // ends the stream's use of the client's connection
	unacknowledged bool   // the responses from the last Take still count as unread
}

// Stream opens a stream, which the caller must close.
func (l *Local) Stream(who Caller) *LocalStream {
	s, e := l.findCell(l.server.tasks.Context(), who, nil)
	if e != nil { // return a stream that has already ended with this error
		s, who = l.server.defaultCell, Caller{Address: who.Address, Conn: who.Conn}
	}
	st := s.newStream(who)
	st.cellErr = e
	if e != nil {
		st.out.End(e)
	}
	st.helloDone, st.Local = true, true
	s.responders.Add(1)
	s.loop.Submit(service.Item{Run: func() { s.service.Join(&st.Stream) }, Dropped: st.out.End})
	conn, _ := who.Conn.(*clientport.Conn)
	return &LocalStream{stream: st, releaseConn: st.markConnInUse(conn)}
}

// Send sends a request. Receive returns the request's responses or its error. Send blocks while the stream has too many requests
// in flight.
func (s *LocalStream) Send(ctx context.Context, q *api.Request) error {
	if s.stream.cellErr != nil {
		return nil // Receive returns the reason
	}
	it, err := s.stream.admitRequest(ctx, q, time.Now())
	if err != nil {
		return err
	}
	if it.Call != nil {
		s.stream.server.loop.Submit(it)
	}
	return s.stream.inFlight.AwaitCapacity(ctx)
}

// RequestProgress requests a progress notification. Once all watches of the stream have started and caught up, Receive returns a
// response with the ID 0 and the revision up to which those watches are complete.
func (s *LocalStream) RequestProgress() { s.stream.server.loop.Post(s.stream.RequestProgress) }

// Ready returns a channel that has an element when [LocalStream.Take] may return something new.
func (s *LocalStream) Ready() <-chan struct{} { return s.stream.out.Ready() }

// Take returns the next responses without waiting. The responses count as unread until the next call. An error gives the reason
// why the stream has ended, and no responses follow it.
func (s *LocalStream) Take() ([]*api.Response, *api.Error) {
	out := s.stream.out
	if s.unacknowledged && out.Written() {
		s.stream.server.loop.Post(s.stream.CatchUp)
	}
	list, ended := out.Take(nil)
	s.unacknowledged = len(list) > 0
	return list, ended
}

// Receive is like [LocalStream.Take], but waits for a response or an error.
func (s *LocalStream) Receive(ctx context.Context) ([]*api.Response, *api.Error) {
	for {
		if list, ended := s.Take(); len(list) > 0 || ended != nil {
			return list, ended
		}
		select {
		case <-s.Ready():
		case <-ctx.Done():
			return nil, apierror.Unavailable("the client has disconnected: %v", context.Cause(ctx))
		}
	}
}

// Close ends the stream and its watches.
func (s *LocalStream) Close() {
	s.releaseConn()
	s.stream.server.endStream(s.stream)
}

package coordinator

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"
	"storj.io/drpc"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/internal/wire"
)

const (
	// maxMessageBytes is the size of the largest message that a client may send. A larger message closes the connection.
	maxMessageBytes = 4 << 20
	// streamMethod is the only streaming method of the API.
	streamMethod = "/conch.v1.Conch/Stream"
)

// rpcConn is a DRPC connection, on which a client makes one call at a time. The connection's goroutine reads everything that the
// client sends.
type rpcConn struct {
	conn  *clientport.Conn
	cells *cellRegistry
	in    *wire.Reader
	out   *wire.Writer
	// headers returns the headers of the upgrade to a WebSocket, which show a proxy. It is nil without a WebSocket.
	headers func() map[string][]string

	// The following fields are only for a stream.
	peeked  *peekedMessage // the first message, which was read to select the cell; nil once next has returned it
	cellErr *api.Error     // why this node does not serve the stream's cell; nil if it does
}

// peekedMessage is the result of reading the first message of a stream.
type peekedMessage struct {
	b   []byte
	err error
}

// serveRPC serves the calls on one connection until it ends.
func (cs *cellRegistry) serveRPC(ctx context.Context, c *clientport.Conn) {
	cs.serveCalls(ctx, c, c, c, nil)
}

// serveCalls is like serveRPC, but reads and writes the connection through in and out.
func (cs *cellRegistry) serveCalls(
	ctx context.Context, c *clientport.Conn, in io.Reader, out io.Writer, headers func() map[string][]string,
) {
	s := cs.defaultCell
	r := &rpcConn{conn: c, cells: cs, in: wire.NewReader(in, maxMessageBytes), out: wire.NewWriter(out), headers: headers}
	err := r.serve(ctx)
	if drpc.ProtocolError.Has(err) {
		s.cfg.counters.ProtocolErrors.Inc()
		s.log.Info().Err(err).Stringer("client", c.RemoteAddr()).Msg("connection closed: protocol error")
	} else {
		s.log.Debug().Err(err).Stringer("client", c.RemoteAddr()).Msg("connection ended")
	}
}

func (r *rpcConn) serve(ctx context.Context) error {
	for {
		r.setIdleDeadline()
		call, err := r.in.NextCall()
		if err != nil {
			return err
		}
		_ = r.conn.SetReadDeadline(time.Time{}) // if this fails, the next read fails too
		r.out.SetCall(call.Number)
		if call.Method == streamMethod {
			r.serveStream(ctx, r.selectStreamCell(ctx))
		} else {
			r.serveUnary(ctx, call)
		}
	}
}

// selectStreamCell peeks at the first message of a stream, and returns the cell that its hello names. After any error it returns
// the default cell, whose stream then reports the error to the client.
func (r *rpcConn) selectStreamCell(ctx context.Context) *cellServer {
	defaultCell, frame := r.cells.defaultCell, new(api.ClientFrames)
	b, err := r.next()
	r.peeked, r.cellErr = &peekedMessage{b, err}, nil
	if err != nil {
		return defaultCell
	}
	release, err := defaultCell.decoder.Decode(b, frame)
	if err != nil {
		return defaultCell
	}
	release()
	if len(frame.Requests) == 0 {
		return defaultCell
	}
	c, e := r.cells.find(ctx, frame.Requests[0].GetHello().GetCell())
	r.cellErr = e
	return cmp.Or(c, defaultCell)
}

// setIdleDeadline gives the client a limited time to begin its next call.
func (r *rpcConn) setIdleDeadline() {
	_ = r.conn.SetReadDeadline(time.Now().Add(r.cells.defaultCell.cfg.idleTimeout))
}

func (r *rpcConn) caller() Caller {
	return Caller{Address: r.conn.RemoteAddr(), Conn: r.conn, Headers: r.headers}
}

// next returns the next message of the call, which is valid until the next read.
func (r *rpcConn) next() ([]byte, error) {
	if m := r.peeked; m != nil {
		r.peeked = nil
		return m.b, m.err
	}
	b, err := r.in.NextMessage()
	r.conn.MessageDone()
	return b, err
}

// serveUnary reads a unary request, and writes its response.
func (r *rpcConn) serveUnary(ctx context.Context, call wire.Call) {
	q, err := newUnaryRequest(call.Method)
	if err == nil {
		err = r.readUnaryRequest(q)
	}
	if err != nil {
		r.writeUnaryResult(nil, err)
		return
	}
	who := r.caller()
	who.Credential = call.Metadata["authorization"]
	// This goroutine keeps reading, to notice when the client cancels the call.
	ctx, cancel := context.WithTimeout(ctx, unaryCallTimeout)
	responded := make(chan struct{})
	go func() {
		defer close(responded)
		var response any
		c, e := r.cells.find(ctx, cellOf(q))
		if e == nil {
			c.responders.Add(1)
			defer c.responders.Add(-1)
			response, e = c.serveUnary(ctx, who, q)
		}
		switch {
		case errors.Is(ctx.Err(), context.Canceled): // the client has cancelled the call
		case e != nil:
			r.writeUnaryResult(nil, apierror.Wrap(e))
		default:
			r.writeUnaryResult(response, nil)
		}
		r.setIdleDeadline()
	}()
	r.in.AwaitCancel()
	cancel()
	<-responded
}

// readUnaryRequest reads and decodes the request of a unary call.
func (r *rpcConn) readUnaryRequest(q proto.Message) error {
	b, err := r.next()
	if err != nil {
		return err
	}
	release, err := r.cells.defaultCell.decoder.Decode(b, q)
	if err == nil {
		release()
	}
	return err
}

// writeUnaryResult ends a unary call with its result or an error.
func (r *rpcConn) writeUnaryResult(result any, err error) {
	var b []byte
	if err == nil {
		b, err = result.(interface{ MarshalVT() ([]byte, error) }).MarshalVT()
	}
	if err != nil {
		r.out.Add(drpcwire.KindError, drpcwire.MarshalError(err))
	} else {
		r.out.Add(drpcwire.KindMessage, b)
		r.out.Add(drpcwire.KindCloseSend, nil)
	}
	if r.out.Flush() != nil {
		_ = r.conn.Close() // this also ends the reader
	}
}

// serveStream serves a stream of the cell s until the stream ends.
func (r *rpcConn) serveStream(ctx context.Context, s *cellServer) {
	st := s.newStream(r.caller())
	st.conn, st.packets, st.cellErr = r.conn, r.out, r.cellErr
	st.out.PrioritizeSessions()
	_ = r.conn.LimitUnsent() // This fails only for a broken connection, which the reader notices.
	s.responders.Add(1)
	s.cfg.load.RemoteStreams.Add(1)
	defer s.cfg.load.RemoteStreams.Add(-1)
	defer st.markConnInUse(r.conn)()
	ctx, stop := context.WithCancel(ctx)
	written := make(chan struct{})
	go func() {
		defer close(written)
		st.writeLoop(ctx)
		s.endStream(st)
	}()
	err := st.readLoop(ctx, r)
	if e := apierror.Find(err); e != nil {
		st.out.End(e) // the client gets the reason after all earlier responses
	} else {
		stop()
	}
	<-written
	stop()
	if errors.Is(err, io.EOF) {
		r.out.Add(drpcwire.KindCloseSend, nil)
		_ = r.out.Flush() // if this fails, the next read fails too
	}
	if st.ended.Load() {
		r.in.Drain() // closing a connection with unread data would reset it, and the client would lose the reason
	}
}

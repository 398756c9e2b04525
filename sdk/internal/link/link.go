// Package link implements one connection from the Go client to a node: the handshake, a writer and a reader. It transports
// frames without interpreting them. Package sdk supplies the outgoing frames and handles the incoming ones.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"time"

	"storj.io/drpc/drpcerr"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/wire"
)

// clientVersion identifies this client library in the Hello request.
const clientVersion = "conch-go/1"

// errPeerClosed replaces the errors that DRPC returns when the other side has closed the connection.
var errPeerClosed = errors.New("the other side closed the connection")

var errNoHello = errors.New("the server's first response is not a Conch handshake (hello)")

// HandshakeConfig configures the handshake on a new connection.
type HandshakeConfig struct {
	TLS *tls.Config // nil for plain TCP
	// Standby tells a node with TLS that the handshakes of other clients are more urgent.
	Standby bool
	Cell    string
	Client  string // name of the client; may be empty
	// Credential identifies the client; may be empty.
	Credential string
	Shapes     *api.Shapes
	// ConvertError converts the server's error response to a Go error.
	ConvertError func(op string, e *api.Error) error
	// FirstRequest is called just before the hello is sent, and returns a request to send in the same message, or nil. The
	// request's ID must not be [HelloID]. [Link.Read] delivers the response. FirstRequest may be nil.
	FirstRequest func() *api.Request
}

// HelloID is the request ID of the hello.
const HelloID = 1

// FrameHandler supplies the messages that a link writes, and handles the messages that it reads. The link calls these methods
// concurrently. The writer holds a lock during its calls, so the handler's own locks come after that lock in the lock order.
type FrameHandler interface {
	// Next returns the next message to write, or nil if there is none.
	Next() *api.ClientFrames
	// Urgent reports whether the next message must go out without delay.
	Urgent() bool
	// Receive handles a message from the server. It may retain the responses, but not the slice that holds them.
	Receive(frames *api.ServerFrames)
}

// Link is a connection that has completed the handshake. The caller runs [Link.Write] and [Link.Read] in separate goroutines,
// and ends both with [Link.Close].
type Link struct {
	Endpoint              string
	Address               string          // the address of Endpoint that was dialed; set by the caller of Handshake
	ConnectTime           time.Duration   // how long dialing and the handshakes took; set by the caller of Handshake
	Node                  string          // name of the connected node
	CellIncarnation       uint64          // distinguishes the cell from an earlier cell with the same name; 0 if unknown
	Leader                *api.LeaderHint // the leader at the time of the handshake; nil if unknown
	Credential            string          // the access token that the handshake has sent; may be empty
	CredentialTTL         time.Duration   // how long the credential stays valid after the handshake; 0 means forever
	CredentialExpiresSoon bool            // the credential should be replaced soon
	FirstRequestID        uint64          // ID of the request that was sent with the hello; 0 if there was none

	unread       []*api.Response // responses and events that arrived during the handshake, for Read
	cell         string
	stream       *stream
	convertError func(op string, e *api.Error) error
	ctx          context.Context // canceled when the link fails, with the reason as its cause
	fail         context.CancelCauseFunc
}

// Handshake performs the TLS and Hello handshakes on a connection to endpoint. It closes the connection on failure, or if ctx is
// done first.
func Handshake(ctx context.Context, raw net.Conn, endpoint string, cfg HandshakeConfig) (*Link, error) {
	// The handshake blocks on the connection, so closing the connection cancels it.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	l, err := handshake(ctx, raw, endpoint, cfg)
	if !stop() && err == nil {
		_ = l.stream.close()
		err = errors.New("the handshake was canceled or timed out")
	}
	if err == nil {
		return l, nil
	}
	_ = raw.Close()
	return nil, explainHandshakeError(streamError(err, cfg.ConvertError), cfg.TLS)
}

func handshake(ctx context.Context, raw net.Conn, endpoint string, cfg HandshakeConfig) (*Link, error) {
	if cfg.TLS != nil {
		conf := clusterurl.ForEndpoint(cfg.TLS, endpoint)
		if cfg.Standby {
			conf.NextProtos = slices.Concat(conf.NextProtos, []string{"http/1.1", wire.StandbyProtocol})
		}
		tc := tls.Client(raw, conf)
		if err := tc.HandshakeContext(ctx); err != nil {
			return nil, fmt.Errorf("TLS handshake failed: %w", err)
		}
		raw = tc
	}
	l := &Link{
		Endpoint: endpoint, Credential: cfg.Credential, cell: cfg.Cell, stream: newStream(raw, cfg.Shapes), convertError: cfg.ConvertError,
	}
	l.ctx, l.fail = context.WithCancelCause(context.Background())
	return l, l.exchangeHello(cfg)
}

func (l *Link) exchangeHello(cfg HandshakeConfig) error {
	name := clientVersion
	if cfg.Client != "" {
		name += " " + cfg.Client
	}
	requests := []*api.Request{
		{Id: HelloID, Op: &api.Request_Hello{Hello: &api.Hello{Cell: cfg.Cell, Client: name, Credential: cfg.Credential}}},
	}
	if cfg.FirstRequest != nil {
		if first := cfg.FirstRequest(); first != nil {
			requests, l.FirstRequestID = append(requests, first), first.GetId()
		}
	}
	if err := l.stream.send(&api.ClientFrames{Requests: requests}); err != nil {
		return err
	}
	greeted, err := l.receiveHello()
	if err == nil && !greeted && len(l.unread) == 1 { // A node can reject the first request before it responds to the hello.
		greeted, err = l.receiveHello()
	}
	if err == nil && !greeted {
		return errNoHello
	}
	return err
}

// receiveHello handles one message of the handshake, and reports whether the message has the response to the hello.
func (l *Link) receiveHello() (greeted bool, err error) {
	frames, err := l.stream.receive()
	if err != nil {
		return false, streamError(err, l.convertError)
	}
	for _, r := range frames.GetResponses() {
		switch hello := r.GetHello(); {
		case l.FirstRequestID != 0 && r.GetId() == l.FirstRequestID:
			l.unread = append(l.unread, r)
		case r.GetError() != nil:
			return false, l.convertError("hello", r.GetError())
		case hello != nil:
			greeted, l.Node, l.CellIncarnation, l.Leader = true, hello.GetNode(), hello.GetLife(), hello.GetLeader()
			l.CredentialTTL = time.Duration(min(hello.GetCredentialExpiresInMs(), 1<<40)) * time.Millisecond
			l.CredentialExpiresSoon = hello.GetCredentialExpiresSoon()
		case !greeted:
			return false, errNoHello
		case r.GetLeader() != nil:
			l.Leader = r.GetLeader()
		case l.FirstRequestID != 0:
			l.unread = append(l.unread, r)
		}
	}
	return greeted, nil
}

// streamError converts the error that ended a stream. If the server sent an error code, the result comes from convertError.
func streamError(err error, convertError func(string, *api.Error) error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return errPeerClosed
	}
	code := drpcerr.Code(err)
	number := int32(min(code, 1<<31-1))
	if _, known := api.Code_name[number]; code == 0 || !known {
		return err
	}
	return convertError("stream", &api.Error{Code: api.Code(number), Message: err.Error()})
}

// Context returns a context that is canceled when the link fails, with the reason as its cause.
func (l *Link) Context() context.Context { return l.ctx }

// Fail marks the link as failed. Only the first reason is kept. Fail never blocks.
func (l *Link) Fail(why error) { l.fail(why) }

// Close ends the link and its connection, so that Read and Write return.
func (l *Link) Close(why error) {
	l.fail(why)
	_ = l.stream.close()
}

// Read passes every message from the server to f until the link fails.
func (l *Link) Read(f FrameHandler) {
	if unread := l.unread; unread != nil {
		l.unread = nil
		f.Receive(&api.ServerFrames{Responses: unread})
	}
	for {
		frames, err := l.stream.receive()
		if err != nil {
			l.fail(fmt.Errorf("cannot read from the connection: %w", streamError(err, l.convertError)))
			return
		}
		f.Receive(frames)
	}
}

// Send writes one request. It must be called before [Link.Write], and fails the link on an error.
func (l *Link) Send(req *api.Request) error {
	err := l.stream.send(&api.ClientFrames{Requests: []*api.Request{req}})
	if err != nil {
		l.fail(fmt.Errorf("cannot write to the connection: %w", err))
	}
	return err
}

// Write writes all pending messages from f, and does so again whenever wake is signaled, until the link fails.
func (l *Link) Write(f FrameHandler, wake <-chan struct{}) {
	gather := func() {
		if !f.Urgent() {
			// Yield, so that goroutines woken by the last responses can add their requests to this frame.
			runtime.Gosched()
		}
	}
	if err := l.stream.Run(l.ctx, wake, gather, func() (bool, error) { return l.writeNext(f) }); err != nil {
		l.fail(fmt.Errorf("cannot write to the connection: %w", err))
	}
}

// WriteNow writes the next message on the calling goroutine if that does not block. Otherwise it returns false, and the caller
// must wake Write.
func (l *Link) WriteNow(f FrameHandler) bool {
	return l.stream.WriteInline(func() (bool, error) { return l.writeNext(f) })
}

func (l *Link) writeNext(f FrameHandler) (wrote bool, err error) {
	frame := f.Next()
	if frame == nil {
		return false, nil
	}
	return true, l.stream.send(frame)
}

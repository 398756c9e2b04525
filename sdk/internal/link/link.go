// Package link is one connection of the Go client to a node: the greeting, a
// writer and a reader. It carries frames and does not know what they mean: the
// package sdk supplies them, and takes those that come in.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"syscall"
	"time"

	"storj.io/drpc"
	"storj.io/drpc/drpcerr"

	"github.com/conch-lock/conch/api"
)

// version is the name of this client in Hello.
const version = "conch-go/1"

// errHungUp replaces the errors of DRPC for a connection that the other side closed.
var errHungUp = errors.New("the other side closed the connection")

// Settings are those of a greeting.
type Settings struct {
	TLS    *tls.Config // nil: plain TCP
	Cell   string
	Client string // name of the client; may be empty
	// Credential identifies the client; may be empty.
	Credential string
	Shapes     *api.Shapes
	// Refusal makes the error for a refusal of the server.
	Refusal func(op string, e *api.Error) error
}

// Frames supplies what a link writes, and takes what it reads. The link's
// goroutines call it, several at the same time, and the writer's with a lock held: locks
// of Frames come after it.
type Frames interface {
	// Next returns the next message to write; nil: there is none.
	Next() *api.ClientFrames
	// Urgent reports whether the next message must go out without delay.
	Urgent() bool
	// Receive takes a message of the server. It may keep the responses, but not their list.
	Receive(frames *api.ServerFrames)
}

// Link is a connection whose server has answered the greeting. Its user runs
// [Link.Write] and [Link.Read] on a goroutine each, and ends both with [Link.Close].
type Link struct {
	Endpoint string
	Node     string          // name of the node that serves it
	Life     uint64          // differs between a cell and an earlier one of the same name; 0: not known
	Leader   *api.LeaderHint // at the time of the greeting; nil: not known
	Expires  time.Duration   // for how long the credential is valid from then on; 0: for ever
	Soon     bool            // the credential has to be replaced soon

	cell    string
	stream  *stream
	refusal func(op string, e *api.Error) error
	ctx     context.Context // ends when the link failed; its cause says why
	fail    context.CancelCauseFunc
}

// Greet says hello on a connection to endpoint. It closes the connection when that
// fails or ctx ends first.
func Greet(ctx context.Context, raw net.Conn, endpoint string, set Settings) (*Link, error) {
	// The greeting blocks on the connection, so closing the connection ends it.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	l, err := greet(ctx, raw, endpoint, set)
	if !stop() && err == nil {
		_ = l.stream.close()
		err = errors.New("the handshake was canceled or timed out")
	}
	if err == nil {
		return l, nil
	}
	_ = raw.Close()
	return nil, strange(streamError(err, set.Refusal))
}

// strange adds a likely cause to the error of a greeting if the other side does not seem
// to be a node.
func strange(err error) error {
	const perhaps = "check that this is a Conch client port, and that TLS is enabled on both sides or on neither"
	const crowded = "check that this is a Conch client port with free connections, and that TLS is enabled on both sides or on neither"
	switch {
	case err == errHungUp:
		return fmt.Errorf("%w during the handshake: %s", err, crowded)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("%w: %s", err, crowded)
	case drpc.ProtocolError.Has(err):
		return errors.New("the other side does not speak the Conch protocol: " + perhaps)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%w: %s", err, perhaps)
	}
	return err
}

func greet(ctx context.Context, raw net.Conn, endpoint string, set Settings) (*Link, error) {
	if set.TLS != nil {
		conf := set.TLS
		if conf.ServerName == "" {
			conf = conf.Clone()
			conf.ServerName, _, _ = net.SplitHostPort(endpoint)
		}
		tc := tls.Client(raw, conf)
		if err := tc.HandshakeContext(ctx); err != nil {
			return nil, fmt.Errorf("TLS handshake failed: %w", err)
		}
		raw = tc
	}
	l := &Link{Endpoint: endpoint, cell: set.Cell, stream: newStream(raw, set.Shapes), refusal: set.Refusal}
	l.ctx, l.fail = context.WithCancelCause(context.Background())
	return l, l.hello(set)
}

func (l *Link) hello(set Settings) error {
	name := version
	if set.Client != "" {
		name += " " + set.Client
	}
	hello := &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Cell: set.Cell, Client: name, Credential: set.Credential}}}
	if err := l.stream.send(&api.ClientFrames{Requests: []*api.Request{hello}}); err != nil {
		return err
	}
	frames, err := l.stream.receive()
	if err != nil {
		return streamError(err, set.Refusal)
	}
	for _, r := range frames.GetResponses() {
		switch {
		case r.GetError() != nil:
			return set.Refusal("hello", r.GetError())
		case r.GetHello() != nil:
			l.Node, l.Life, l.Leader = r.GetHello().GetNode(), r.GetHello().GetLife(), r.GetHello().GetLeader()
			l.Expires = time.Duration(min(r.GetHello().GetCredentialExpiresInMs(), 1<<40)) * time.Millisecond
			l.Soon = r.GetHello().GetCredentialExpiresSoon()
		case r.GetLeader() != nil:
			l.Leader = r.GetLeader()
		}
	}
	if frames.GetResponses() == nil || frames.GetResponses()[0].GetHello() == nil {
		return errors.New("the server's first response is not a Conch handshake (hello)")
	}
	return nil
}

// streamError makes a refusal of an error that ended a stream, if the server sent
// a code with it.
func streamError(err error, refusal func(string, *api.Error) error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return errHungUp
	}
	code := drpcerr.Code(err)
	number := int32(min(code, 1<<31-1))
	if _, known := api.Code_name[number]; code == 0 || !known {
		return err
	}
	return refusal("stream", &api.Error{Code: api.Code(number), Message: err.Error()})
}

// Context ends when the link has failed; its cause says why.
func (l *Link) Context() context.Context { return l.ctx }

// Fail ends the link for a reason, of which the first counts. It never blocks.
func (l *Link) Fail(why error) { l.fail(why) }

// Close ends the link and its connection, so that Read and Write return.
func (l *Link) Close(why error) {
	l.fail(why)
	_ = l.stream.close()
}

// Read passes every message of the server to f until the link ends.
func (l *Link) Read(f Frames) {
	for {
		frames, err := l.stream.receive()
		if err != nil {
			l.fail(fmt.Errorf("cannot read from the connection: %w", streamError(err, l.refusal)))
			return
		}
		f.Receive(frames)
	}
}

// Write writes all messages that there are, and again whenever wake has an
// element, until the link ends.
func (l *Link) Write(f Frames, wake <-chan struct{}) {
	gather := func() {
		if !f.Urgent() {
			// Other goroutines that the last answers woke add their requests to this frame.
			runtime.Gosched()
		}
	}
	if err := l.stream.Run(l.ctx, wake, gather, func() (bool, error) { return l.writeNext(f) }); err != nil {
		l.fail(fmt.Errorf("cannot write to the connection: %w", err))
	}
}

// WriteNow writes the next message on the caller's goroutine if that does not
// block. Otherwise it reports false, and Write has to be woken.
func (l *Link) WriteNow(f Frames) bool {
	return l.stream.Now(func() (bool, error) { return l.writeNext(f) })
}

func (l *Link) writeNext(f Frames) (wrote bool, err error) {
	frame := f.Next()
	if frame == nil {
		return false, nil
	}
	return true, l.stream.send(frame)
}

package frontend

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
)

// Client sends requests to a cell on behalf of a client of another protocol.
type Client struct {
	Local *coordinator.Local
	Cell  string // empty: the cell that Local, Who or the request names
	Who   coordinator.Caller
}

// Detached returns a client whose writes are applied even if the connection has closed during a stall. It is for cleaning up
// after a client that has gone.
func (c Client) Detached() Client {
	c.Who.Detached = true
	return c
}

// OpenSession opens a session with a new nonce, and returns its ID. If ctx is cancelled before the response, no session stays open.
func (c Client) OpenSession(ctx context.Context, q *api.OpenSessionRequest) (uint64, *api.Error) {
	q.Nonce = make([]byte, 16)
	_, _ = rand.Read(q.Nonce) // never fails
	s, e := DoIdempotent[*api.OpenSessionResponse](ctx, c, q)
	if e != nil && !e.GetDefinite() && errors.Is(ctx.Err(), context.Canceled) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RetryTimeout)
		defer cancel()
		if session := c.FindSession(ctx, q); session != 0 {
			_ = c.CloseSession(ctx, session)
		}
	}
	return s.GetSession(), e
}

// FindSession repeats a request whose response has not arrived, and returns the ID of the request's only session, or 0 after an
// error. The caller must close the session, which the repetition may have opened.
func (c Client) FindSession(ctx context.Context, q *api.OpenSessionRequest) uint64 {
	s, _ := DoIdempotent[*api.OpenSessionResponse](ctx, c, proto.CloneOf(q)) // The cell may still be reading the original.
	return s.GetSession()
}

// CloseSession closes a session, even if ctx has ended. After an error the session expires by its TTL.
func (c Client) CloseSession(ctx context.Context, session uint64) *api.Error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RetryTimeout)
	defer cancel()
	_, e := DoIdempotent[*api.CloseSessionResponse](ctx, c.Detached(), &api.CloseSessionRequest{Session: session})
	return e
}

// Labels returns the labels for a session or claim of this client. kind names the protocol, such as "redis".
func (c Client) Labels(kind string) map[string]string {
	labels := map[string]string{"client": kind}
	if a, ok := c.Who.Address.(*net.TCPAddr); ok {
		labels["host"] = a.IP.String()
	}
	return labels
}

// Errorf returns a definite error: the request had no effect.
func Errorf(code api.Code, format string, args ...any) *api.Error {
	return &api.Error{Code: code, Message: fmt.Sprintf(format, args...), Definite: true}
}

// Invalid returns the error for a request that is malformed or exceeds a limit.
func Invalid(format string, args ...any) *api.Error {
	return Errorf(api.Code_INVALID_ARGUMENT, format, args...)
}

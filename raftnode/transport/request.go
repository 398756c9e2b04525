package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// maxResponseBytes limits the response to Request. The request must fit into maxHandshakeBytes.
const maxResponseBytes = 64 << 10

// Request sends a one-off request to a node on a separate connection; see raftnode.Transport. It takes at most Config.DialTimeout
// plus twice Config.HandshakeTimeout.
func (t *Transport) Request(ctx context.Context, group raftnode.GroupID, to raftnode.Member, question []byte) ([]byte, error) {
	p := newPeer(t, to.ID, to.Address) // a temporary peer, which is not registered
	defer p.cancel()
	defer context.AfterFunc(ctx, p.cancel)()
	o, err := p.dial(p.ctx, endpoint{address: to.Address}, rpcAsk)
	if err != nil {
		return nil, err
	}
	defer o.close()
	defer context.AfterFunc(p.ctx, func() { _ = o.conn.Close() })()
	if err := o.conn.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout)); err != nil {
		return nil, err
	}
	if err := o.send(&frame{kind: kindAskRequest, group: group, data: question}); err != nil {
		return nil, o.failureReason(p, err)
	}
	var reply frame
	if err := o.receive(&reply); err != nil {
		return nil, o.failureReason(p, err)
	}
	if reply.kind != kindAskResponse || len(reply.data) > maxResponseBytes {
		return nil, fmt.Errorf("transport: invalid response from node %v: %d bytes of kind %d", to.ID, len(reply.data), reply.kind)
	}
	return reply.data, nil
}

// RequestAddress is [Transport.Request] for a program that is not a node, and accepts no connections. cfg needs only ClientTLS.
func RequestAddress(
	ctx context.Context, cfg Config, self raftnode.Identity, group raftnode.GroupID, address string, q []byte,
) ([]byte, error) {
	cfg = cfg.withDefaults()
	t := &Transport{cfg: cfg, self: self, log: cfg.Logger, codec: &codec{maxMessageBytes: cfg.MaxMessageBytes}, start: time.Now()}
	t.ctx, t.cancel = context.WithCancel(ctx)
	defer t.wg.Wait()
	defer t.cancel()
	return t.Request(ctx, group, raftnode.Member{Address: address}, q)
}

// newRequester describes the sender of a one-off request. secured is nil for a plain connection.
func (t *Transport) newRequester(h hello, secured *tls.Conn) raftnode.Requester {
	asker := raftnode.Requester{Node: h.from, Directory: h.directory}
	if secured != nil && t.cfg.VerifyRequester != nil {
		asker.Verify = func(name string, addresses []string) error {
			return t.cfg.VerifyRequester(name, addresses, secured.ConnectionState())
		}
	}
	return asker
}

// serveRequest passes a one-off request to the Receiver, and sends the response. The handshake limits stay in force throughout, because
// the sender may not be a peer.
func (t *Transport) serveRequest(in *inboundStream) error {
	var f frame
	err := in.receive(&f)
	if errors.Is(err, context.Canceled) || closedByPeer(err) { // the sender no longer needs a response
		return nil
	}
	if err != nil || f.kind != kindAskRequest {
		return rejectionf(RejectedMessage, "cannot decode a request: message kind %d, %v", f.kind, err)
	}
	var reply []byte
	panicked := t.callWithRecover(in.requester.Node, func() { reply, err = t.receiver.ServeRequest(f.group, in.requester, f.data) })
	if panicked != nil {
		return panicked
	}
	if err != nil {
		return rejectionf(RejectedFailed, "node %v cannot respond: %v", t.self.Node, err)
	}
	// A send error is ignored: the sender may close the stream before send returns, and retries if it got no response.
	_ = in.send(&frame{kind: kindAskResponse, group: f.group, data: reply})
	return nil
}

package transport

import (
	"net"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"
)

// acceptLoop accepts connections until the listener is closed. After other errors, such as running out of file descriptors, it
// backs off and retries.
func (t *Transport) acceptLoop() {
	var pause time.Duration
	for {
		raw, err := t.cfg.Listener.Accept()
		if err == nil {
			pause = 0
			t.accepted.Add(1)
			t.startConn(raw)
			continue
		}
		if t.ctx.Err() != nil || isClosed(err) {
			return
		}
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		if allowed, n := t.logLimit.allow(); allowed {
			t.log.Error().Err(err).Int("suppressed", n).Msg("accept failed")
		}
		select {
		case <-time.After(pause):
		case <-t.ctx.Done():
			return
		}
	}
}

// startConn serves an accepted connection on a new goroutine, if the connection limits allow it.
func (t *Transport) startConn(raw net.Conn) {
	c := newConn(raw, raw, t.cfg.WriteTimeout, &t.handshakeBytesTotal, &t.handshakeBytesTotal)
	c.readLimit.Store(maxHandshakeBytes)

	t.mu.Lock()
	closed := t.closed
	var victim *conn
	if len(t.conns) >= t.cfg.MaxConnections || t.handshaking.Len() >= t.cfg.MaxHandshakes {
		// Evict the connection that has been in the handshake the longest. A real peer identifies itself immediately, and must
		// not be locked out by idle connections.
		victim = t.popOldestHandshake()
	}
	admitted := !closed && len(t.conns) < t.cfg.MaxConnections
	if admitted {
		t.conns[c] = struct{}{}
		c.handshakeElem = t.handshaking.PushBack(c)
		t.wg.Go(func() { t.serve(c) })
	}
	t.mu.Unlock()
	if victim != nil {
		victim.fail(errEvicted)
		_ = victim.Close()
	}
	if !admitted {
		_ = c.Close()
	}
	if closed || (admitted && victim == nil) {
		return
	}
	t.limited.Add(1)
	if allowed, n := t.logLimit.allow(); allowed {
		t.log.Warn().Stringer("remote", raw.RemoteAddr()).Int("suppressed", n).Msg("connection closed: too many concurrent connections")
	}
}

// popOldestHandshake removes and returns the connection that has been in the handshake the longest, or nil. The caller must hold
// t.mu.
func (t *Transport) popOldestHandshake() *conn {
	e := t.handshaking.Front()
	if e == nil {
		return nil
	}
	c := e.Value.(*conn)
	t.untrackHandshake(c)
	delete(t.conns, c)
	return c
}

// untrackHandshake removes a connection from the list of handshakes in progress. The caller must hold t.mu.
func (t *Transport) untrackHandshake(c *conn) {
	if c.handshakeElem != nil {
		t.handshaking.Remove(c.handshakeElem)
		c.handshakeElem = nil
	}
}

// serve handles one accepted connection until it ends.
func (t *Transport) serve(c *conn) {
	defer func() {
		_ = c.Close()
		t.mu.Lock()
		delete(t.conns, c)
		t.mu.Unlock()
	}()
	in, err := t.acceptHandshake(c)
	if err == nil && in.isPlain {
		t.plain.add(1)
		defer t.plain.add(-1)
	}
	if err == nil && in.rpc == rpcAsk {
		err = t.serveRequest(in)
	}
	if err != nil {
		t.rejected.Add(1)
		if in != nil {
			in.sendError(err)
			in.linger(t.cfg.HandshakeTimeout)
		}
	}
	t.mu.Lock()
	t.untrackHandshake(c)
	t.mu.Unlock()
	if err != nil {
		if allowed, n := t.logLimit.allow(); allowed && t.ctx.Err() == nil {
			t.log.WithLevel(rejectionLevel(err)).Err(err).Stringer("remote", c.RemoteAddr()).Int("suppressed", n).
				Msg("peer connection rejected")
		}
		return
	}
	if in.rpc == rpcAsk || !in.peer.register(c) {
		return
	}
	defer in.peer.unregister(c)
	if in.options.keepAliveInterval > 0 {
		t.wg.Go(func() { t.sendKeepAlives(in) })
	}
	switch in.rpc {
	case rpcSnapshot:
		in.peer.receiveSnapshot(in)
	case rpcBulk:
		in.peer.serveBulk(in)
	case rpcStripe:
		in.peer.serveStripe(in)
	default:
		in.peer.receive(in)
	}
}

// rejectionLevel returns the log level for a rejected connection. While a node joins, its peers briefly disagree about its ID and
// membership. If that lasts, the dialing node logs a warning.
func rejectionLevel(err error) zerolog.Level {
	if r := asRejection(0, err); r != nil && (r.Rejection == RejectedNode || r.Rejection == RejectedUnknown) {
		return zerolog.InfoLevel
	}
	return zerolog.WarnLevel
}

// register tracks a connection from the peer, so that remove can close it. It returns false if the peer has already been
// removed.
func (p *peer) register(c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.inboundConns[c] = struct{}{}
	return true
}

func (p *peer) unregister(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.inboundConns, c)
}

// setMainConn makes c the main connection from the peer, and closes the previous main connection.
func (p *peer) setMainConn(c *conn) {
	p.mu.Lock()
	old := p.in
	p.in = c
	p.mu.Unlock()
	if old != nil {
		// The peer closed the old connection or has restarted, and this node was not notified.
		old.fail(errReplaced)
		_ = old.Close()
	}
}

// clearMainConn forgets c if it is still the main connection from the peer.
func (p *peer) clearMainConn(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.in == c {
		p.in = nil
	}
}

// receive serves the main connection from the peer until the connection ends.
func (p *peer) receive(in *inboundStream) {
	// The peer is alive, so dial it without waiting for the backoff.
	p.dialNow()
	p.recordSourceIP(in.conn)

	cause := p.deliverUntilClosed(in)
	p.clearMainConn(in.conn)
	if closedByPeer(cause) {
		p.reportLost()
	}
}

// deliverUntilClosed passes the peer's messages to the Receiver until the connection ends. It returns the connection's first
// error, or nil if this node has rejected a message.
func (p *peer) deliverUntilClosed(in *inboundStream) (cause error) {
	var err error
	if panicked := p.t.callWithRecover(p.id, func() { err = p.deliverMessages(in) }); panicked != nil {
		err = panicked
	}
	cause = in.conn.failureCause()
	if asRejection(p.id, err) != nil {
		p.log.Error().Err(err).Msg("connection from peer closed")
		in.sendError(err)
		in.linger(p.t.cfg.HandshakeTimeout)
	}
	return cause
}

func (p *peer) deliverMessages(in *inboundStream) error {
	var f frame
	for {
		if err := in.receive(&f); err != nil {
			if in.conn.failureCause() == nil {
				err = rejectionf(RejectedMessage, "cannot decode a message: %v", err)
			}
			return err
		}
		switch f.kind {
		case kindRaft:
			if err := p.checkMessage(f.msg); err != nil {
				return err
			}
			p.receivedMessages.Add(1)
			p.t.receiver.ReceiveMessage(f.group, p.id, f.msg)
		case kindApp:
			p.receivedMessages.Add(1)
			p.t.receiver.ReceivePayload(f.group, p.id, f.data)
			f.data = nil // the Receiver now owns the payload
		case kindPing:
			f.kind = kindPong
			if err := in.send(&f); err != nil {
				return err
			}
		default:
			return rejectionf(RejectedMessage, "unexpected message kind %d on the Raft stream", f.kind)
		}
	}
}

// checkMessage checks that sender and recipient are the two ends of the connection.
func (p *peer) checkMessage(m *raftpb.Message) error {
	if from := raftnode.NodeID(m.GetFrom()); from != p.id {
		return rejectionf(RejectedMessage, "a %v with sender %v was received from node %v", m.GetType(), from, p.id)
	}
	if to := raftnode.NodeID(m.GetTo()); to != p.t.self.Node {
		return rejectionf(RejectedMessage, "a %v for node %v was received by node %v", m.GetType(), to, p.t.self.Node)
	}
	return nil
}

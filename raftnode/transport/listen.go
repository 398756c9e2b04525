package transport

import (
	"crypto/tls"
	"net"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"go.etcd.io/raft/v3/raftpb"
)

// accept takes connections until the listener is closed. Running out of file
// descriptors is no reason to stop: it waits and goes on.
func (t *Transport) accept() {
	var pause time.Duration
	for {
		raw, err := t.cfg.Listener.Accept()
		if err == nil {
			pause = 0
			t.accepted.Add(1)
			t.take(raw)
			continue
		}
		if t.ctx.Err() != nil || isClosed(err) {
			return
		}
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		if pass, n := t.quiet.pass(); pass {
			t.log.Error().Err(err).Int("suppressed", n).Msg("accept failed")
		}
		select {
		case <-time.After(pause):
		case <-t.ctx.Done():
			return
		}
	}
}

// take serves a connection in a goroutine of its own, if there is room for it.
func (t *Transport) take(raw net.Conn) {
	secured := raw
	if t.cfg.ServerTLS != nil {
		secured = tls.Server(raw, t.cfg.ServerTLS())
	}
	c := newConn(secured, raw, t.cfg.WriteTimeout, &t.unidentifiedBytes, &t.unidentifiedBytes)
	c.budget.Store(handshakeBytes)

	t.mu.Lock()
	closed := t.closed
	var victim *conn
	if len(t.conns) >= t.cfg.MaxConnections || t.unidentified.Len() >= t.cfg.MaxHandshakes {
		// The connection that has been in the handshake the longest makes room. A node
		// identifies itself at once, and must not wait behind others.
		victim = t.longestUnidentified()
	}
	room := !closed && len(t.conns) < t.cfg.MaxConnections
	if room {
		t.conns[c] = struct{}{}
		c.unidentified = t.unidentified.PushBack(c)
		t.wg.Go(func() { t.serve(c) })
	}
	t.mu.Unlock()
	if victim != nil {
		victim.fail(errCrowdedOut)
		_ = victim.Close()
	}
	if !room {
		_ = c.Close()
	}
	if closed || room && victim == nil {
		return
	}
	t.limited.Add(1)
	if pass, n := t.quiet.pass(); pass {
		t.log.Warn().Stringer("remote", raw.RemoteAddr()).Int("suppressed", n).Msg("connection closed: too many concurrent connections")
	}
}

// longestUnidentified removes and returns the connection that has been in the handshake
// the longest, or nil. Needs t.mu.
func (t *Transport) longestUnidentified() *conn {
	e := t.unidentified.Front()
	if e == nil {
		return nil
	}
	c := e.Value.(*conn)
	t.known(c)
	delete(t.conns, c)
	return c
}

// known notes that a connection has left the handshake. Needs t.mu.
func (t *Transport) known(c *conn) {
	if c.unidentified != nil {
		t.unidentified.Remove(c.unidentified)
		c.unidentified = nil
	}
}

// serve answers on one connection until it ends.
func (t *Transport) serve(c *conn) {
	defer func() {
		_ = c.Close()
		t.mu.Lock()
		delete(t.conns, c)
		t.mu.Unlock()
	}()
	in, err := t.shake(c)
	if err == nil && in.rpc == rpcAsk {
		err = t.answer(in)
	}
	if err != nil {
		t.refused.Add(1)
		if in != nil {
			in.refuse(err)
			in.linger(t.cfg.HandshakeTimeout)
		}
	}
	t.mu.Lock()
	t.known(c)
	t.mu.Unlock()
	if err != nil {
		if pass, n := t.quiet.pass(); pass && t.ctx.Err() == nil {
			t.log.Warn().Err(err).Stringer("remote", c.RemoteAddr()).Int("suppressed", n).Msg("peer connection rejected")
		}
		return
	}
	if in.rpc == rpcAsk || !in.peer.register(c) {
		return
	}
	defer in.peer.unregister(c)
	if in.rpc == rpcSnapshot {
		in.peer.takeSnapshot(in)
	} else {
		in.peer.receive(in)
	}
}

// register notes a connection from the peer, so that remove closes it. It reports false
// when the peer was removed already.
func (p *peer) register(c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.taken[c] = struct{}{}
	return true
}

func (p *peer) unregister(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.taken, c)
}

// receive hands messages to the receiver until the connection ends.
func (p *peer) receive(in *incoming) {
	p.mu.Lock()
	old := p.in
	p.in = in.conn
	p.mu.Unlock()
	if old != nil {
		// The peer closed it or has restarted, and this node was not notified.
		old.fail(errReplaced)
		_ = old.Close()
	}
	// The peer is alive: connect to it without a pause.
	p.dialNow()

	var err error
	if panicked := p.t.guard(p.id, func() { err = p.deliver(in) }); panicked != nil {
		err = panicked
	}
	cause := in.conn.why()
	if refusal(p.id, err) != nil {
		p.log.Error().Err(err).Msg("connection from peer closed")
		in.refuse(err)
		in.linger(p.t.cfg.HandshakeTimeout)
	}

	p.mu.Lock()
	if p.in == in.conn {
		p.in = nil
	}
	p.mu.Unlock()
	if closedByPeer(cause) {
		p.reportLost()
	}
}

func (p *peer) deliver(in *incoming) error {
	var f frame
	for {
		if err := in.receive(&f); err != nil {
			if in.conn.why() == nil {
				err = refuse(RefusedMessage, "cannot decode a message: %v", err)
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
			f.data = nil // it is the receiver's now
		case kindPing:
			f.kind = kindPong
			if err := in.send(&f); err != nil {
				return err
			}
		default:
			return refuse(RefusedMessage, "unexpected message kind %d on the Raft stream", f.kind)
		}
	}
}

// checkMessage checks that sender and recipient are the two ends of the connection.
func (p *peer) checkMessage(m *raftpb.Message) error {
	if from := raftnode.NodeID(m.GetFrom()); from != p.id {
		return refuse(RefusedMessage, "a %v with sender %v was received from node %v", m.GetType(), from, p.id)
	}
	if to := raftnode.NodeID(m.GetTo()); to != p.t.self.Node {
		return refuse(RefusedMessage, "a %v for node %v was received by node %v", m.GetType(), to, p.t.self.Node)
	}
	return nil
}

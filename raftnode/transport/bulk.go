package transport

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// runBulk maintains the bulk connection to the peer until ctx, the context of the main connection, ends. The loss of the bulk
// connection says nothing about the peer's process, and is not reported as PeerLost.
//
// Diverted messages wait while the connection is being dialed, because Raft repeats a lost entry sooner than a distant peer can
// accept a new connection. They take the main connection only after a dial has failed.
func (p *peer) runBulk(ctx context.Context, at endpoint) {
	for failing := false; ; {
		pause := p.t.cfg.RetryMin
		stream, err := p.dialBulk(ctx, at)
		p.router.setBulkAvailable(err == nil)
		if err == nil {
			p.sendBulk(ctx, stream)
		} else {
			pause = p.t.cfg.RetryMax
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		// The main connection has outlived the pause, so the cause is not that the peer has stopped.
		if err != nil && !failing {
			p.log.Warn().Err(err).Msg("cannot open the bulk connection to peer; large writes may delay heartbeats")
		}
		failing = err != nil
	}
}

// dialBulk opens a bulk connection with its stripes.
func (p *peer) dialBulk(ctx context.Context, at endpoint) (*frameStream, error) {
	began := time.Now()
	stream, err := p.dial(ctx, at, rpcBulk)
	if err != nil {
		return nil, err
	}
	stripes := 0
	if time.Since(began) > nearDialTime {
		stripes = stripesPerPeer
	}
	defer context.AfterFunc(ctx, stream.close)()
	if err := p.dialStripes(ctx, at, stream, stripes); err != nil {
		stream.close()
		return nil, err
	}
	return stream, nil
}

// serveBulk passes the messages of an accepted bulk connection to the Receiver until that connection or the main connection ends.
// The kernel of a stopped leader keeps sending a large append, which would make the leader seem alive long after PeerLost.
func (p *peer) serveBulk(in *inboundStream) {
	err := p.acceptStripes(in)
	p.mu.Lock()
	main := p.in
	p.mu.Unlock()
	if err == nil && main == nil {
		err = errors.New("transport: the main connection has ended")
	}
	if err == nil {
		defer context.AfterFunc(main.ctx, in.close)()
		err = p.deliverUntilClosed(in)
	}
	p.log.Debug().Err(err).Msg("bulk connection from peer closed")
}

// sendBulk writes the diverted messages to a bulk connection until the connection fails or ctx ends.
func (p *peer) sendBulk(ctx context.Context, stream *frameStream) {
	err := p.newSender(p.router.bulk, stream).run(ctx)
	p.log.Debug().Err(err).Msg("bulk connection to peer closed")
	p.droppedDisconnected.Add(uint64(p.router.handleBulkLost(p.reportDrop)))
}

// reportDrop tells the Receiver that a Raft message of a group to the peer was dropped.
func (p *peer) reportDrop(group raftnode.GroupID) { p.t.dropped.add(group, p.id) }

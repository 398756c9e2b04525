package transport

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// maxAnswer bounds an answer; a question has to fit into handshakeBytes.
const maxAnswer = 64 << 10

// Ask asks a node on a connection of its own; see raftnode.Transport. It takes
// Config.DialTimeout and twice Config.HandshakeTimeout at most.
func (t *Transport) Ask(ctx context.Context, group raftnode.GroupID, to raftnode.Member, question []byte) ([]byte, error) {
	p := newPeer(t, to.ID, to.Address) // it has no place among the peers
	defer p.cancel()
	defer context.AfterFunc(ctx, p.cancel)()
	o, err := p.dial(p.ctx, to.Address, rpcAsk)
	if err != nil {
		return nil, unknownQuestion(err)
	}
	defer o.close()
	defer context.AfterFunc(p.ctx, func() { _ = o.conn.Close() })()
	if err := o.conn.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout)); err != nil {
		return nil, err
	}
	if err := o.send(&frame{kind: kindQuestion, group: group, data: question}); err != nil {
		return nil, o.blame(p, err)
	}
	var reply frame
	if err := o.receive(&reply); err != nil {
		return nil, o.blame(p, err)
	}
	if reply.kind != kindAnswer || len(reply.data) > maxAnswer {
		return nil, fmt.Errorf("transport: invalid response from node %v: %d bytes of kind %d", to.ID, len(reply.data), reply.kind)
	}
	return reply.data, nil
}

// unknownQuestion finds the refusal of a node whose program has no rpcAsk. The
// text is that of release 690a838, which has no number of its own for it.
func unknownQuestion(err error) error {
	var r *RefusedError
	if errors.As(err, &r) && r.Refusal == RefusedMessage && strings.HasPrefix(r.Text, "unknown method ") {
		return fmt.Errorf("%w: %w", raftnode.ErrUnknownQuestion, err)
	}
	return err
}

// answer hands a question to the receiver. The limits of the handshake hold until
// it is over: the asking node may be no peer.
func (t *Transport) answer(in *incoming) error {
	var f frame
	err := in.receive(&f)
	if errors.Is(err, context.Canceled) || closedByPeer(err) { // the other node heard already what it wanted to know
		return nil
	}
	if err != nil || f.kind != kindQuestion {
		return refuse(RefusedMessage, "cannot decode a request: message kind %d, %v", f.kind, err)
	}
	var reply []byte
	panicked := t.guard(in.from.from, func() { reply, err = t.receiver.Asked(f.group, in.from.from, in.from.directory, f.data) })
	if panicked != nil {
		return panicked
	}
	if err != nil {
		return refuse(RefusedFailed, "node %v cannot respond: %v", t.self.Node, err)
	}
	// The asking node may close the stream before this returns, and asks again when it got nothing.
	_ = in.send(&frame{kind: kindAnswer, group: f.group, data: reply})
	return nil
}

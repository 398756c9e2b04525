package sim

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/raftnode"
)

// requiresDurability reports whether the receiver of a message relies on data on the sender's disk. Such a message is called a
// promise.
func requiresDurability(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgAppResp, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// Send implements raftnode.Outbox.
func (n *node) Send(m *raftpb.Message) {
	if !n.up {
		return
	}
	if requiresDurability(m) {
		n.w.check(FailStop, n.broken.checkMayPromise())
		if n.promised && n.crashIfArmed(beforeSend) {
			n.w.cover(crashedBeforeSend)
			if m.GetType() == raftpb.MsgVoteResp && !m.GetReject() {
				n.w.cover(crashedVoting)
			}
			return
		}
		n.promised = false
		n.checkPromise(m)
	} else if n.promised && (m.GetType() == raftpb.MsgVote) && n.crashIfArmed(beforeSend) {
		n.w.cover(crashedVoting)
		return
	}
	to := n.w.nodeByID(raftnode.NodeID(m.GetTo()))
	if to == nil {
		return
	}
	n.w.addToTrace(uint64(m.GetType())<<48 ^ m.GetIndex() ^ m.GetTerm()<<24 ^ m.GetTo()<<60)
	if place := n.sampleSlot(); place != nil {
		*place = n.w.net.copyMessage(routeTo(n, to), m)
	}
	transit, sent := n.w.net.geography.sendMessage(n.w.now+n.lag, m, n.id, to.id)
	if !sent {
		return
	}
	after, times := n.w.net.deliveryDelays()
	if times == 0 {
		n.w.net.recordStale(n.w.now+transit, staleAfter, m) // lost, which is no better
	}
	for _, d := range after[:times] {
		n.w.net.recordStale(n.w.now+transit, n.lag+d, m)
		n.w.later(n.lag+transit+d, n.w.net.copyMessage(routeTo(n, to), m))
	}
}

// checkPromise compares a promise with the node's earlier promises, including the promises of its earlier processes.
func (n *node) checkPromise(m *raftpb.Message) {
	vote := raftnode.NodeID(0)
	switch {
	case m.GetType() == raftpb.MsgPreVoteResp:
		return // it promises nothing
	case m.GetType() == raftpb.MsgVoteResp && !m.GetReject():
		vote = raftnode.NodeID(m.GetTo())
	}
	n.w.check(Raft, n.w.witness.raft.checkPromise(n.id, m.GetTerm(), vote))
}

func (n *node) sendPayload(id raftnode.NodeID, payload []byte) bool {
	to := n.w.nodeByID(id)
	if to == nil || !n.up {
		return false
	}
	if place := n.sampleSlot(); place != nil {
		*place = &payloadMessage{routeTo(n, to), bytes.Clone(payload)}
	}
	transit := n.w.net.geography.sendPayload(n.w.now+n.lag, payload, n.id, to.id)
	after, times := n.w.net.deliveryDelays()
	for _, d := range after[:times] {
		n.w.later(n.lag+transit+d, &payloadMessage{routeTo(n, to), bytes.Clone(payload)})
	}
	return true
}

// payloadMessage is a payload in flight between two nodes.
type payloadMessage struct {
	route
	payload []byte
}

// execute delivers the payload.
func (p *payloadMessage) execute() {
	if p.isDeliverable() {
		p.to.in.Payloads = append(p.to.in.Payloads, raftnode.PeerPayload{From: p.from.id, Payload: p.payload})
		p.to.scheduleTurn(0)
	}
}

// SendSnapshot implements raftnode.Outbox.
func (n *node) SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error)) {
	to, index, run := n.w.nodeByID(raftnode.NodeID(m.GetTo())), m.GetSnapshot().GetMetadata().GetIndex(), n.run
	done := func(err error) {
		n.w.after(n.w.net.geography.latency(raftnode.NodeID(m.GetTo()), n.id)+n.w.net.randomDelay(), func() {
			if n.run == run && n.up {
				n.in.SnapshotsSent = append(n.in.SnapshotsSent, raftnode.SnapshotResult{
					To: raftnode.NodeID(m.GetTo()), Index: index, Err: err,
				})
				n.scheduleTurn(0)
			}
		})
	}
	r, err := open()
	if err != nil || to == nil {
		done(fmt.Errorf("open: %v", err))
		return
	}
	defer r.Close()
	content, err := io.ReadAll(r)
	if err != nil {
		done(err)
		return
	}
	data, err := proto.Marshal(m)
	if err != nil {
		done(err)
		return
	}
	if !n.up {
		return // it crashed at reading the file
	}
	transit := n.w.net.geography.sendSnapshot(n.w.now+n.lag, len(content), n.id, to.id)
	n.w.after(n.lag+transit+randomDuration(n.w.net.rng, time.Millisecond, 200*time.Millisecond), func() {
		if !to.up || to.retired || n.w.isCut(n.id, to.id) {
			done(fmt.Errorf("the link broke"))
			return
		}
		n.receiveSnapshot(to, index, data, content, done)
	})
}

// receiveSnapshot spools a snapshot at its receiver.
func (n *node) receiveSnapshot(to *node, index uint64, data, content []byte, done func(error)) {
	var m raftpb.Message
	if err := proto.Unmarshal(data, &m); err != nil {
		n.w.fail(Harness, "unmarshal: %v", err)
	}
	if len(to.in.Snapshots) > 0 {
		done(fmt.Errorf("another snapshot is being received"))
		return
	}
	run := to.run
	path, err := raftnode.Spool(to.fs, "cell", clusterID, groupID, &m, bytes.NewReader(content))
	if to.run != run {
		done(fmt.Errorf("the receiver crashed"))
		return
	}
	if err != nil {
		done(err)
		return
	}
	n.w.logf("node %v sent a snapshot at %d to node %v", n.id, index, to.id)
	n.w.cover(snapshotSent)
	to.in.Snapshots = append(to.in.Snapshots, raftnode.ReceivedSnapshot{From: n.id, Message: &m, Path: path, Done: done})
	to.scheduleTurn(0)
}

// Flush implements raftnode.Outbox: what Send takes is on its way.
func (n *node) Flush() {}

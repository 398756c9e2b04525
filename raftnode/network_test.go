package raftnode

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// memNetwork connects hosts of one process. Each host has a goroutine that delivers the host's messages.
type memNetwork struct {
	mu    sync.Mutex
	ports map[NodeID]*memTransport
}

// memTransport is a host's Transport on a memNetwork.
type memTransport struct {
	net  *memNetwork
	self NodeID
	name string // also serves as the address
	// directory is the number of the node's data directory.
	directory uint64

	r    Receiver
	in   chan func(Receiver)
	stop chan struct{}
	work sync.WaitGroup
}

func newMemNetwork() *memNetwork { return &memNetwork{ports: map[NodeID]*memTransport{}} }

func (n *memNetwork) connect(self Identity, r Receiver) (Transport, error) {
	p := &memTransport{
		net:       n,
		self:      self.Node,
		name:      self.Name,
		directory: self.Directory,
		r:         r,
		in:        make(chan func(Receiver), 4096),
		stop:      make(chan struct{}),
	}
	n.mu.Lock()
	n.ports[self.Node] = p
	n.mu.Unlock()
	p.work.Go(func() {
		for {
			select {
			case f := <-p.in:
				f(r)
			case <-p.stop:
				return
			}
		}
	})
	return p, nil
}

// nodeAt returns the node at an address, or 0.
func (n *memNetwork) nodeAt(address string) NodeID {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.ports {
		if p.name == address {
			return id
		}
	}
	return 0
}

// deliverTo runs f at another node. The result is false if that node is absent or its queue is full.
func (p *memTransport) deliverTo(id NodeID, f func(Receiver)) bool {
	p.net.mu.Lock()
	other := p.net.ports[id]
	p.net.mu.Unlock()
	if other == nil {
		return false
	}
	select {
	case other.in <- f:
		return true
	default:
		return false
	}
}

func (p *memTransport) Flush() {}

func (p *memTransport) Send(group GroupID, m *raftpb.Message) {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	sent := p.deliverTo(NodeID(m.GetTo()), func(r Receiver) {
		m := &raftpb.Message{}
		if err := proto.Unmarshal(b, m); err != nil {
			panic(err)
		}
		r.ReceiveMessage(group, p.self, m)
	})
	if !sent {
		p.deliverTo(p.self, func(r Receiver) { r.Unreachable(group, NodeID(m.GetTo())) })
	}
}

func (p *memTransport) SendPayload(group GroupID, to NodeID, payload []byte) bool {
	return p.deliverTo(to, func(r Receiver) { r.ReceivePayload(group, p.self, payload) })
}

func (p *memTransport) SendSnapshot(group GroupID, m *raftpb.Message, open func() (io.ReadCloser, error)) {
	p.work.Go(func() {
		err := func() error {
			p.net.mu.Lock()
			other := p.net.ports[NodeID(m.GetTo())]
			p.net.mu.Unlock()
			if other == nil {
				return fmt.Errorf("no node %x", m.GetTo())
			}
			r, err := open()
			if err != nil {
				return err
			}
			defer r.Close()
			return other.r.ReceiveSnapshot(group, p.self, proto.Clone(m).(*raftpb.Message), r)
		}()
		p.r.SnapshotSent(group, NodeID(m.GetTo()), m.GetSnapshot().GetMetadata().GetIndex(), err)
	})
}

func (p *memTransport) SetPeers(map[NodeID][]string) {}

func (p *memTransport) Request(ctx context.Context, group GroupID, to Member, question []byte) ([]byte, error) {
	type reply struct {
		answer []byte
		err    error
	}
	replies := make(chan reply, 1)
	if to.ID == 0 {
		to.ID = p.net.nodeAt(to.Address)
	}
	if !p.deliverTo(to.ID, func(r Receiver) {
		b, err := r.ServeRequest(group, Requester{Node: p.self, Directory: p.directory}, question)
		replies <- reply{b, err}
	}) {
		return nil, syscall.ECONNREFUSED
	}
	select {
	case r := <-replies:
		return r.answer, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(2 * time.Second):
		return nil, os.ErrDeadlineExceeded
	}
}

func (p *memTransport) Close() error {
	p.net.mu.Lock()
	delete(p.net.ports, p.self)
	others := make([]*memTransport, 0, len(p.net.ports))
	for _, o := range p.net.ports {
		others = append(others, o)
	}
	p.net.mu.Unlock()
	for _, o := range others {
		p.deliverTo(o.self, func(r Receiver) { r.PeerLost(p.self) })
	}
	close(p.stop)
	p.work.Wait()
	return nil
}

package damage

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

const (
	// messageKind is the first byte of an announcement.
	messageKind = 0xc0
	// maxAnnouncementAge is how long an announcement is valid. A damaged node repeats its announcement several times a second.
	maxAnnouncementAge = 3 * time.Second
	// Limits of what a registry stores.
	maxNodes, maxKinds, maxKindBytes = 256, 8, 32
)

// Announcement returns the peer message with a node's findings. It is separate from the node's status report, because a hung disk
// blocks the event loop that sends the reports.
func Announcement(findings []Finding) []byte {
	b := record.AppendUint([]byte{messageKind}, uint64(len(findings)))
	for _, f := range findings {
		b = record.AppendString(b, f.Kind)
		b = record.AppendString(b, f.Text)
	}
	return b
}

// IsAnnouncement reports whether a peer message is for [Registry.Receive].
func IsAnnouncement(payload []byte) bool { return len(payload) > 0 && payload[0] == messageKind }

// Registry holds the damage that other nodes have announced. The zero value is empty, and any goroutine may use it.
type Registry struct {
	mu    sync.Mutex
	nodes map[raftnode.NodeID]announced // by the node's replica ID without an incarnation
}

type announced struct {
	damage []*api.NodeDamage
	at     time.Time
}

func (a announced) expired() bool { return time.Since(a.at) > maxAnnouncementAge }

// Receive stores an announcement, unless it is malformed. Trailing bytes, which a later version may send, are ignored.
func (b *Registry) Receive(from raftnode.NodeID, payload []byte) {
	r := record.NewReader(payload[1:])
	var list []*api.NodeDamage
	for range min(r.Count(), maxKinds) {
		list = append(list, &api.NodeDamage{Kind: r.String(), Text: r.String()})
	}
	tooLong := func(d *api.NodeDamage) bool { return len(d.Kind) > maxKindBytes || len(d.Text) > maxTextBytes }
	if r.Err() != nil || slices.ContainsFunc(list, tooLong) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.nodes == nil {
		b.nodes = map[raftnode.NodeID]announced{}
	}
	maps.DeleteFunc(b.nodes, func(_ raftnode.NodeID, a announced) bool { return a.expired() })
	if len(b.nodes) < maxNodes {
		b.nodes[raftnode.ReplicaID(from, 0)] = announced{damage: list, at: time.Now()}
	}
}

// Of returns the damage of the node that hosts a member of any cell. The caller must not modify the result.
func (b *Registry) Of(member raftnode.NodeID) []*api.NodeDamage {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.nodes[raftnode.ReplicaID(member, 0)]; !a.expired() {
		return a.damage
	}
	return nil
}

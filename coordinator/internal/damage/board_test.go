package damage

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/internal/testing/bubble"
	"github.com/conch-lock/conch/raftnode"
)

const node, otherNode raftnode.NodeID = 7 << 32, 8 << 32

var hungDisk = []Finding{{Kind: health.DamageDiskHung, Text: "the disk has not responded"}}

func TestBoardKeepsRecentAnnouncements(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var b Board
		b.Receive(node, Announcement(hungDisk))
		got := b.Of(raftnode.ReplicaID(node, 3))
		if len(got) != 1 || got[0].Kind != hungDisk[0].Kind || got[0].Text != hungDisk[0].Text || b.Of(otherNode) != nil {
			t.Fatalf("the node has the damage %v, and another node has %v", got, b.Of(otherNode))
		}
		b.Receive(node, Announcement(nil))
		if got := b.Of(node); got != nil {
			t.Errorf("a repaired node has the damage %v", got)
		}
		b.Receive(node, Announcement(hungDisk))
		time.Sleep(maxAnnouncementAge + time.Millisecond)
		if got := b.Of(node); got != nil {
			t.Errorf("a silent node has the damage %v", got)
		}
	})
}

func FuzzAnnouncement(f *testing.F) {
	seed := Announcement(hungDisk)
	var b Board
	b.Receive(node, seed)
	if len(b.Of(node)) != 1 {
		f.Fatal("the seed is not a valid announcement")
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, payload []byte) {
		if !IsAnnouncement(payload) {
			return
		}
		var b Board
		b.Receive(node, payload)
		for i, d := range b.Of(node) {
			if i >= maxKinds || len(d.Kind) > maxKindBytes || len(d.Text) > maxTextBytes {
				t.Fatalf("finding %d exceeds the limits: %v", i, d)
			}
		}
	})
}

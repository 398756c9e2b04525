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

func TestDamageReportsOfNodesAreKeptUntilRepairOrExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var b Board
		b.Receive(node, Announcement(hungDisk))
		got := b.Of(raftnode.ReplicaID(node, 3))
		if len(got) != 1 {
			t.Fatalf("the node has the damage %v, want 1 finding", got)
		}
		if got[0].Kind != hungDisk[0].Kind || got[0].Text != hungDisk[0].Text {
			t.Fatalf("the node has the finding %v, want %v", got[0], hungDisk[0])
		}
		if other := b.Of(otherNode); other != nil {
			t.Fatalf("another node has the damage %v, want none", other)
		}
		b.Receive(node, Announcement(nil))
		if got := b.Of(node); got != nil {
			t.Errorf("a repaired node has the damage %v, want none", got)
		}
		b.Receive(node, Announcement(hungDisk))
		time.Sleep(maxAnnouncementAge + time.Millisecond)
		if got := b.Of(node); got != nil {
			t.Errorf("a node whose announcement has expired has the damage %v, want none", got)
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
			if i >= maxKinds {
				t.Fatalf("the board has more than %d findings for one node", maxKinds)
			}
			if len(d.Kind) > maxKindBytes || len(d.Text) > maxTextBytes {
				t.Fatalf("finding %d has a kind of %d and a text of %d bytes, want at most %d and %d",
					i, len(d.Kind), len(d.Text), maxKindBytes, maxTextBytes)
			}
		}
	})
}

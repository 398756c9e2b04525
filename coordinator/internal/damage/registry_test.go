package damage

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/bubble"
)

const node, otherNode raftnode.NodeID = 7 << 32, 8 << 32

var hungDisk = []Finding{{Kind: health.DamageDiskHung, Text: "the disk has not responded"}}

func TestDamageReportsOfNodesAreKeptUntilRepairOrExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var b Registry
		b.Receive(node, Announcement(hungDisk))
		got := b.Of(raftnode.ReplicaID(node, 3))
		if len(got) != 1 {
			t.Fatalf("after a node announced a hung disk, Registry.Of returned the findings %v, want 1", got)
		}
		if got[0].Kind != hungDisk[0].Kind || got[0].Text != hungDisk[0].Text {
			t.Fatalf("Registry.Of returned the kind %q and the text %q, want %q and %q",
				got[0].Kind, got[0].Text, hungDisk[0].Kind, hungDisk[0].Text)
		}
		if other := b.Of(otherNode); other != nil {
			t.Fatalf("Registry.Of returned the findings %v for a node that announced nothing, want none", other)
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
	var b Registry
	b.Receive(node, seed)
	if len(b.Of(node)) != 1 {
		f.Fatalf("Registry.Of returned %d findings after the seed announcement, want 1", len(b.Of(node)))
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, payload []byte) {
		if !IsAnnouncement(payload) {
			return
		}
		var b Registry
		b.Receive(node, payload)
		for i, d := range b.Of(node) {
			if i >= maxKinds {
				t.Fatalf("Registry.Of returned %d findings for one node, want at most %d", len(b.Of(node)), maxKinds)
			}
			if len(d.Kind) > maxKindBytes || len(d.Text) > maxTextBytes {
				t.Fatalf("finding %d has a kind of %d and a text of %d bytes, want at most %d and %d",
					i, len(d.Kind), len(d.Text), maxKindBytes, maxTextBytes)
			}
		}
	})
}

package sim

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// cornerGeography returns links with 75 ms of latency and 10 Mbit/s.
func cornerGeography() *geography {
	g := newGeography(pcg(1))
	for from := range siteCount {
		for to := range siteCount {
			g.paths[from][to] = sitePath{envelopeLatency, envelopeBandwidth}
		}
	}
	return g
}

func appendOf(index uint64, bytes int) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: &index, Entries: []*raftpb.Entry{{Data: make([]byte, bytes)}}}
}

func TestHeartbeatOvertakesLargeAppendButNextAppendDoesNot(t *testing.T) {
	g := cornerGeography()
	large, _ := g.sendMessage(0, appendOf(1, 1_250_000), 1, 2)
	if want := time.Second + envelopeLatency; large < want {
		t.Errorf("an append of 10 Mbit took %v, want at least %v", large, want)
	}
	if next, _ := g.sendMessage(0, appendOf(2, 10), 1, 2); next < large {
		t.Errorf("the next append took %v, want it behind the large append at %v", next, large)
	}
	heartbeat, _ := g.sendMessage(0, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()}, 1, 2)
	if most := envelopeLatency + maxSharedDelay + time.Millisecond; heartbeat > most {
		t.Errorf("a heartbeat took %v, want at most %v", heartbeat, most)
	}
	if _, sent := g.sendMessage(0, appendOf(2, 10), 1, 2); sent {
		t.Error("a repeated append was queued behind its first copy, want it dropped")
	}
}

func TestSimulatedLinkKeepsOrderOnlyAmongPayloadsOfSameType(t *testing.T) {
	g := cornerGeography()
	large := g.sendPayload(0, make([]byte, largeValueBytes), 1, 2)
	if same := g.sendPayload(0, []byte{0}, 1, 2); same < large {
		t.Errorf("a payload of the same type took %v, want it behind the large payload at %v", same, large)
	}
	if other := g.sendPayload(0, []byte{1}, 1, 2); other >= large {
		t.Errorf("a payload of another type took %v, want it before the large payload at %v", other, large)
	}
}

// TestSlowLinkCheckDetectsTimeoutElectionAndSessionLoss checks that a healthy cell passes, and that each kind of trouble is a violation.
func TestSlowLinkCheckDetectsTimeoutElectionAndSessionLoss(t *testing.T) {
	for want, trouble := range map[string]func(*world){
		"":                   func(*world) {},
		"no response within": func(w *world) { w.nodes[0].paused = time.Hour },
		"raised the term":    func(w *world) { w.distance.term-- },
		"lost session":       func(w *world) { w.clients[0].deadline, w.clients[0].ttl = 0, envelopeTTL },
	} {
		t.Run(want, func(t *testing.T) {
			w := newQuietWith(t, Config{Seed: 1, Clients: 1, Work: Keys, Links: Distant})
			w.net.geography = cornerGeography()
			w.net.stopNoise()
			w.until(t, "a session", 20*time.Second, func() bool { return w.clients[0].ackedKeepAlive > 0 })
			w.distance = newDistanceCheck(w)
			trouble(w)
			w.distance.sendRequests(w.nodes[0])
			w.distance.checkSessionEnd(w.clients[0])
			w.distance.checkTerm()
			w.runUntil(w.now + 2*time.Second)
			if want == "" {
				return // The world's cleanup reports a violation.
			}
			if w.failed == nil {
				t.Fatalf("the checker found no violation, want one with %q", want)
			}
			if w.failed.Property != Distance {
				t.Errorf("the violated property is %v, want %v", w.failed.Property, Distance)
			}
			if !strings.Contains(w.failed.What, want) {
				t.Errorf("the violation is %q, want it to contain %q", w.failed.What, want)
			}
			w.failed = nil
		})
	}
}

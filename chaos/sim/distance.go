package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/raftnode"
)

// Links says how far apart the nodes of a run are.
type Links uint8

// The distances of a run.
const (
	Near    Links = iota + 1 // a message takes up to 2 ms, whatever its size
	Distant                  // the nodes are in three sites, and each link has a lasting latency and bandwidth
)

var linksNames = [...]string{Near: "near", Distant: "distant"}

// String returns the name that [Parse] reads.
func (l Links) String() string { return linksNames[l] }

func parseLinks(s string) (Links, error) {
	if i := slices.Index(linksNames[:], s); i > 0 {
		return Links(i), nil
	}
	return 0, fmt.Errorf("links %q: known are near and distant", s)
}

// The limits of the supported envelope, and of the links that the simulation also tries beyond it.
const (
	envelopeLatency   = 75 * time.Millisecond // one way
	envelopeBandwidth = 10e6 / 8              // bytes per second
	envelopeLoss      = 0.001
	envelopeTTL       = 10 * time.Second

	maxLatency   = 2 * envelopeLatency
	minBandwidth = envelopeBandwidth / 2
)

const (
	// siteCount is the number of sites. The nodes are assigned to the sites in turn.
	siteCount = 3
	// mainWindowBytes is the size up to which the transport sends an append or a payload on an idle main connection.
	mainWindowBytes = 64 << 10
	// maxSharedDelay is how long a message on the main connection waits at most behind bulk data, in the buffer of a router.
	maxSharedDelay = 100 * time.Millisecond
	// packetBytes is the payload of one TCP packet.
	packetBytes = 1448
)

// sitePath is the latency and bandwidth from one site to another.
type sitePath struct {
	latency   time.Duration
	bandwidth float64 // bytes per second
}

// transmitTime returns how long the path needs to send a number of bytes, without the latency.
func (p sitePath) transmitTime(bytes int) time.Duration {
	return time.Duration(float64(bytes) * float64(time.Second) / p.bandwidth)
}

// geography gives each directed link a latency and a bandwidth for the whole run. Its queues model the two connections of the real
// transport. Faults come on top: a message that a fault delays or duplicates leaves the order of its connection, as after a
// reconnect. In a run with near nodes the geography is nil, and its methods return 0.
type geography struct {
	rng           *rand.Rand
	paths         [siteCount][siteCount]sitePath
	links         map[[2]raftnode.NodeID]*link
	snapshotBytes int // the total size of the snapshots sent so far
}

// link is the state of one direction between two nodes.
type link struct {
	sitePath
	main, bulk connection
	back       time.Duration // the latency of the other direction
	appends    flow
	payloads   [256]flow // by their first byte
	lastAppend [2]uint64 // the term and index of the last append with entries
}

// flow is a sequence of messages that keep their order, even if they take different connections.
type flow struct {
	divertedUntil time.Duration // when the sender learns that the flow's last large message has arrived
	lastArrival   time.Duration
}

// connection is a first-in, first-out queue.
type connection struct {
	idleAt      time.Duration // when all queued bytes have been sent
	lastArrival time.Duration
}

// newGeography draws one of four layouts.
func newGeography(rng *rand.Rand) *geography {
	g := &geography{rng: rng, links: map[[2]raftnode.NodeID]*link{}}
	layout, far := rng.IntN(4), rng.IntN(siteCount)
	for from := range siteCount {
		for to := range siteCount {
			p := sitePath{envelopeLatency, envelopeBandwidth} // The first layout is the corner of the envelope.
			switch {
			case from == to:
				p = sitePath{0, 100 * envelopeBandwidth}
			case layout == 1 && from != far && to != far: // Two near sites have a distant tie-breaker.
				p = sitePath{randomDuration(rng, 0, 4*time.Millisecond), 10 * envelopeBandwidth}
			case layout == 2: // Every direction is different.
				p = sitePath{randomDuration(rng, 5*time.Millisecond, envelopeLatency), envelopeBandwidth * (1 + 9*rng.Float64())}
			case layout == 3: // The links are beyond the envelope.
				p = sitePath{randomDuration(rng, envelopeLatency, maxLatency), minBandwidth * (1 + 3*rng.Float64())}
			}
			g.paths[from][to] = p
		}
	}
	return g
}

// link returns the link from one node to another.
func (g *geography) link(from, to raftnode.NodeID) *link {
	key := [2]raftnode.NodeID{from, to}
	if g.links[key] == nil {
		a, b := from.Incarnation()%siteCount, to.Incarnation()%siteCount
		g.links[key] = &link{sitePath: g.paths[a][b], back: g.paths[b][a].latency}
	}
	return g.links[key]
}

// latency returns the one-way latency from one node to another.
func (g *geography) latency(from, to raftnode.NodeID) time.Duration {
	if g == nil {
		return 0
	}
	return g.link(from, to).latency
}

// roundTrip returns the round-trip time between two nodes, without queueing.
func (g *geography) roundTrip(a, b raftnode.NodeID) time.Duration {
	return g.latency(a, b) + g.latency(b, a)
}

// longestRoundTrip returns the largest round-trip time between two sites.
func (g *geography) longestRoundTrip() (longest time.Duration) {
	if g == nil {
		return 0
	}
	for from := range siteCount {
		for to := range siteCount {
			longest = max(longest, g.paths[from][to].latency+g.paths[to][from].latency)
		}
	}
	return longest
}

// transmitTime returns how long the narrowest path needs to send a number of bytes.
func (g *geography) transmitTime(bytes int) (longest time.Duration) {
	for from := range siteCount {
		for _, p := range g.paths[from] {
			longest = max(longest, p.transmitTime(bytes))
		}
	}
	return longest
}

// withinEnvelope reports whether Conch supports all paths.
func (g *geography) withinEnvelope() bool {
	return g.longestRoundTrip() <= 2*envelopeLatency && g.transmitTime(envelopeBandwidth) <= time.Second
}

// sendMessage queues a Raft message, and returns how long the message takes. Like the real transport, the link keeps appends in
// order, and drops a repeated append while its first copy is on the bulk connection.
func (g *geography) sendMessage(now time.Duration, m *raftpb.Message, from, to raftnode.NodeID) (transit time.Duration, sent bool) {
	if g == nil {
		return 0, true
	}
	l, size := g.link(from, to), proto.Size(m)
	if m.GetType() != raftpb.MsgApp {
		return g.sendOnMain(now, l, size), true
	}
	if len(m.GetEntries()) > 0 {
		position := [2]uint64{m.GetTerm(), m.GetIndex()}
		if now < l.appends.divertedUntil && position == l.lastAppend {
			return 0, false
		}
		l.lastAppend = position
	}
	return g.sendInFlow(now, l, &l.appends, size), true
}

// sendPayload queues a payload, and returns how long the payload takes. Like the real transport, the link keeps payloads with the
// same first byte in order, because a leader ignores a forwarded command that a later command has overtaken.
func (g *geography) sendPayload(now time.Duration, payload []byte, from, to raftnode.NodeID) time.Duration {
	if g == nil {
		return 0
	}
	l := g.link(from, to)
	return g.sendInFlow(now, l, &l.payloads[payload[0]], len(payload))
}

// sendSnapshot returns how long a snapshot takes. A snapshot first opens its own connection, and shares the bandwidth of bulk data.
func (g *geography) sendSnapshot(now time.Duration, size int, from, to raftnode.NodeID) time.Duration {
	if g == nil {
		return 0
	}
	g.snapshotBytes += size
	l := g.link(from, to)
	l.bulk.idleAt = max(l.bulk.idleAt, now) + l.transmitTime(size)
	return l.bulk.idleAt - now + 2*g.roundTrip(from, to) + l.latency
}

// sendOnMain queues bytes on the main connection, which takes its bandwidth from the bulk connection.
func (g *geography) sendOnMain(now time.Duration, l *link, size int) time.Duration {
	shared := min(max(l.bulk.idleAt-now, 0), maxSharedDelay)
	if shared > 0 {
		l.bulk.idleAt += l.transmitTime(size)
	}
	return l.main.enqueue(now, l.transmitTime(size), l.latency+shared+g.retransmitDelay(l, size))
}

// sendInFlow queues a large message on the bulk connection, after one round trip that confirms the flow's earlier messages. A small
// message takes the main connection, but waits at the sender until the flow's large messages are confirmed.
func (g *geography) sendInFlow(now time.Duration, l *link, f *flow, size int) time.Duration {
	arrival := f.divertedUntil + l.transmitTime(size) + l.latency
	switch {
	case size > mainWindowBytes:
		start := now
		if now >= f.divertedUntil {
			start += l.latency + l.back
		}
		arrival = start + l.bulk.enqueue(start, l.transmitTime(size), l.latency+g.retransmitDelay(l, size))
		f.divertedUntil = arrival + l.back
	case now >= f.divertedUntil:
		arrival = now + g.sendOnMain(now, l, size)
	}
	f.lastArrival = max(f.lastArrival, arrival)
	return f.lastArrival - now
}

// retransmitDelay returns a round trip if TCP must send a packet of a message again, and otherwise 0.
func (g *geography) retransmitDelay(l *link, size int) time.Duration {
	if g.rng.Float64() < envelopeLoss*float64(1+size/packetBytes) {
		return l.latency + l.back
	}
	return 0
}

// enqueue appends a message to the queue, and returns how long after now the message arrives.
func (c *connection) enqueue(now, transmitTime, delay time.Duration) time.Duration {
	c.idleAt = max(c.idleAt, now) + transmitTime
	c.lastArrival = max(c.lastArrival, c.idleAt+delay)
	return c.lastArrival - now
}

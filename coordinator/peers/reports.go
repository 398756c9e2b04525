package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
)

// A node reports its state to the others every reportEvery. A report counts until it is older than ReportOld, which allows
// for four lost or late ones.
const (
	reportEvery = 250 * time.Millisecond
	ReportOld   = 1100 * time.Millisecond
)

// nodes has the latest reports of the other nodes, and which one leads. All parts share it.
type nodes struct {
	cfg   Config
	cell  *cell.Cell
	self  raftnode.NodeID
	log   Log
	group Group // nil until the node has applied its own log

	reports  map[raftnode.NodeID]report
	reported time.Duration // when this node last sent its own
	state    State         // of this node, as health has judged it
	use      memoryUse     // of this node, as memory has measured it
	relay    relay

	hint   *api.LeaderHint // as last pushed
	leader raftnode.NodeID // as last noted; 0: none
	since  int64           // when that changed, in Unix milliseconds
}

func (ns *nodes) now() time.Duration        { return ns.cfg.Now() }
func (ns *nodes) machine() *machine.Machine { return ns.cell.Machine() }

// report is the state of a node when it sent it.
type report struct {
	endpoint string // of its client port
	version  string
	role     raftnode.Role
	term     uint64
	applied  uint64
	at       time.Duration // when it arrived, on this node's clock
	losses   uint64        // of the connection to the node, until then

	// Released nodes do not send the following.
	awaitsVote bool   // it is a learner that gets its vote when it has caught up
	places     string // where it and the other nodes are, encoded
	expires    uint64 // when its first certificate does, in Unix milliseconds; 0: without TLS
	healthy    bool
	state      string        // a State, or a word of a later version; empty: a node that does not report one
	wall       uint64        // its wall clock, in Unix milliseconds
	ahead      time.Duration // of wall, from the wall clock of this node
	memory     memoryUse
	disk, free uint64 // bytes of the file system with its data, and how many of them are free
	since      int64  // when it began to lead, in Unix milliseconds; 0: it does not
	doors      string
}

func (n *report) append(b []byte) []byte {
	b = record.AppendString(b, n.endpoint)
	b = record.AppendString(b, n.version)
	b = append(b, byte(n.role))
	b = record.AppendUint(b, n.term)
	b = record.AppendUint(b, n.applied)
	b = record.AppendBool(b, n.awaitsVote)
	b = record.AppendString(b, n.places)
	b = record.AppendUint(b, n.expires)
	b = record.AppendBool(b, n.healthy)
	b = record.AppendString(b, n.state)
	b = record.AppendUint(b, n.wall)
	b = record.AppendUint(b, n.memory.needed)
	b = record.AppendUint(b, n.memory.limit)
	b = record.AppendBool(b, n.memory.short)
	b = record.AppendUint(b, n.disk)
	b = record.AppendUint(b, n.free)
	if b = record.AppendUint(b, uint64(n.since)); n.doors != "" {
		b = record.AppendString(b, n.doors)
	}
	return b
}

func encodePlaces(list []raftnode.Whereabouts) string {
	b := record.AppendUint(nil, uint64(len(list)))
	for _, w := range list {
		b = record.AppendUint(b, uint64(w.Node))
		b = record.AppendString(b, w.Name)
		b = record.AppendString(b, w.Address)
		b = record.AppendUint(b, w.Start)
	}
	return string(b)
}

func decodePlaces(places string) (list []raftnode.Whereabouts, err error) {
	r := record.NewReader([]byte(places))
	for range r.Count() {
		list = append(list, raftnode.Whereabouts{Node: raftnode.NodeID(r.Uint()), Name: r.String(), Address: r.String(), Start: r.Uint32()})
	}
	return list, r.Done()
}

// readReport decodes a report, and says whether it is well formed. It ignores further bytes, which a later version may send.
func readReport(r *record.Reader) (n report, ok bool) {
	n = report{endpoint: r.String(), version: r.String(), role: raftnode.Role(r.Byte()), term: r.Uint(), applied: r.Uint(), healthy: true}
	if r.Len() > 0 {
		n.awaitsVote, n.places, n.expires = r.Bool(), r.String(), r.Uint()
	}
	if r.Len() > 0 {
		n.healthy, n.state, n.wall = r.Bool(), r.String(), r.Uint()
	}
	if r.Len() > 0 {
		n.memory = memoryUse{needed: r.Uint(), limit: r.Uint(), short: r.Bool()}
	}
	if r.Len() > 0 {
		n.disk, n.free, n.since = r.Uint(), r.Uint(), int64(r.Uint())
	}
	if r.Len() > 0 {
		n.doors = r.String()
	}
	return n, r.Err() == nil && len(n.doors) <= 1024 && len(n.endpoint) <= 255 && len(n.version) <= 255 && len(n.state) <= 32 && n.role <= raftnode.Learner
}

// receive keeps the report that another node has sent.
func (ns *nodes) receive(from raftnode.NodeID, r *record.Reader) {
	if n, ok := readReport(r); ok {
		ns.keep(from, n, 0)
	}
}

// keep keeps the report of a node, which has an age if the leader has passed it on.
func (ns *nodes) keep(from raftnode.NodeID, n report, age time.Duration) {
	if len(ns.reports) >= 256 && ns.reports[from].at == 0 {
		return
	}
	n.at, n.losses = max(ns.now()-age, 1), ns.cfg.Node.Losses(from)
	if n.wall != 0 {
		n.ahead = time.Duration(min(max(int64(n.wall)-ns.cfg.Wall(), -farOff), farOff))*time.Millisecond + age
	}
	old := ns.reports[from]
	ns.reports[from] = n
	if old.places != n.places {
		if list, err := decodePlaces(n.places); err == nil {
			ns.cfg.Beside.NotePlaces(list)
		}
	}
	if old.endpoint != n.endpoint && from == ns.cell.Leader() {
		ns.pushHint()
	}
}

// farOff is a difference between clocks, in milliseconds, beyond which its size does not matter.
const farOff = int64(24 * time.Hour / time.Millisecond)

// own returns the report of this node.
func (ns *nodes) own() report {
	s, f := ns.group.Status(), ns.cfg.Node.Facts()
	applied, _ := ns.machine().Applied()
	n := report{
		endpoint: ns.cfg.Endpoint, version: ns.cfg.Version, role: s.Role, term: s.Term, applied: applied, at: ns.now(),
		awaitsVote: f.AwaitsVote, places: encodePlaces(append(f.Others, ns.cfg.Self)), expires: uint64(f.Expires),
		healthy: ns.state.Healthy(), state: string(ns.state), wall: uint64(ns.cfg.Wall()), memory: ns.use, disk: f.Disk, free: f.Free, doors: ns.cfg.Doors,
	}
	if ns.cell.Leading() {
		n.role = raftnode.Leader
	}
	if ns.leader == ns.self {
		n.since = ns.since
	}
	return n
}

// send reports this node to all others.
func (ns *nodes) send(now time.Duration) { ns.sendTo(now, true) }

// sendTo reports this node to all others, or to those that do not get it from the leader.
func (ns *nodes) sendTo(now time.Duration, all bool) {
	ns.reported, ns.relay.relied = now, !all
	n := ns.own()
	b := n.append([]byte{messageReport})
	for _, m := range ns.group.Status().Members {
		if m.ID != ns.self && (all || !ns.hearsLeader(m)) {
			ns.group.Send(m.ID, b) // lost ones are replaced by the next
		}
	}
}

func (ns *nodes) sweep(now time.Duration) {
	if relayed := ns.relay.works(now); now-ns.reported >= reportEvery || ns.relay.relied && !relayed {
		ns.sendTo(now, !relayed)
		ns.forget(now)
	}
	ns.passOn(now)
}

// forget drops old reports of nodes that are no members. Those of members show since when a node is
// down.
func (ns *nodes) forget(now time.Duration) {
	members := ns.group.Status().Members
	for id, n := range ns.reports {
		if now-n.at > time.Minute && !slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == id }) {
			delete(ns.reports, id)
		}
	}
}

// heard reports whether a report is recent, and from the current process of its node: a restart
// makes earlier reports invalid.
func (ns *nodes) heard(id raftnode.NodeID, n report) bool {
	return n.at != 0 && ns.now()-n.at <= ReportOld && n.losses == ns.cfg.Node.Losses(id)
}

// Silent is how long a node has sent no report.
func (p *Peers) Silent(id raftnode.NodeID) time.Duration { return p.now() - p.reports[id].at }

// noteLeader notes when the leader changes.
func (ns *nodes) noteLeader() {
	if id := ns.cell.Leader(); id != ns.leader || ns.since == 0 {
		ns.leader, ns.since = id, ns.cfg.Wall()
	}
}

// leaderSince returns when the leader began to lead or, without one, when this node lost the last
// one; 0 if it does not know.
func (ns *nodes) leaderSince() int64 {
	if ns.leader == 0 || ns.leader == ns.self {
		return ns.since
	}
	return ns.reports[ns.leader].since
}

// nameOf returns the name of a member, or its id if the name is unknown.
func (ns *nodes) nameOf(id raftnode.NodeID) string {
	if id == 0 {
		return ""
	}
	if id == ns.self {
		return ns.cfg.Self.Name
	}
	for _, m := range ns.group.Status().Members {
		if m.ID == id {
			return m.Name
		}
	}
	return id.String()
}

// Hint returns the name and address of the leader, as far as this node knows them.
func (ns *nodes) Hint() *api.LeaderHint {
	id := ns.cell.Leader()
	h := &api.LeaderHint{Node: ns.nameOf(id)}
	if id == ns.self {
		h.Endpoint = ns.cfg.Endpoint
	} else if id != 0 {
		h.Endpoint = ns.reports[id].endpoint
	}
	return h
}

// pushHint tells the node if the leader or its address has changed.
func (ns *nodes) pushHint() {
	if h := ns.Hint(); h.Node != ns.hint.GetNode() || h.Endpoint != ns.hint.GetEndpoint() {
		ns.hint = h
		ns.cfg.Node.Hint(h)
	}
}

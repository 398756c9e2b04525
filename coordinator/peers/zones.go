package peers

import (
	"cmp"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	clusterhealth "github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// site describes where a node runs. All cells of the node share it.
type site interface {
	// Zones returns the node's zone, and the zone to which leadership should return. Either may be empty.
	Zones() (zone, leaderZone string)
	// LastKnownZone returns the zone that is stored on disk for a member, or "".
	LastKnownZone(name string) string
	// RoundTrips returns the round-trip time to each member, or 0 if there is no connection to the member.
	RoundTrips([]raftnode.Member) []time.Duration
	// NoteSlowDisk records when a replica on the node gave up leadership because the disk was slow; see [raftnode.Status.SlowDiskAt].
	NoteSlowDisk(at time.Duration)
	// DiskWasSlow reports whether any replica on the node has done so within the given period.
	DiskWasSlow(within time.Duration) bool
}

// noSite is the site of a node that knows nothing about its surroundings.
type noSite struct{}

func (noSite) Zones() (zone, leaderZone string)               { return "", "" }
func (noSite) LastKnownZone(string) string                    { return "" }
func (noSite) RoundTrips(m []raftnode.Member) []time.Duration { return make([]time.Duration, len(m)) }
func (noSite) NoteSlowDisk(time.Duration)                     {}
func (noSite) DiskWasSlow(time.Duration) bool                 { return false }

// zoneLabel is what a node announces about its zone. The label has a message of its own.
type zoneLabel struct {
	zone, leaderZone string
	// attractsLeaders is set if the node is in its own leader zone, and has not withdrawn because of a slow disk.
	attractsLeaders bool
}

func (l zoneLabel) appendEncoded(b []byte) []byte {
	return record.AppendBool(record.AppendString(record.AppendString(b, l.zone), l.leaderZone), l.attractsLeaders)
}

// maxReportsPerLabel is for how many of a node's status reports its label stays valid. It allows for lost labels. A node that is
// down sends no reports, and so keeps its label. A node that was restarted without a zone loses its label.
const maxReportsPerLabel = 4

// receivedLabel is what this node knows about the label of another node.
type receivedLabel struct {
	zoneLabel
	received     bool // a label has arrived since this replica started
	reportsSince int  // the number of status reports since the last label, up to maxReportsPerLabel + 1

	silentVoters []string // the voters that the node does not hear
}

// localLabel returns this node's label.
func (ns *clusterView) localLabel() (l zoneLabel) {
	l.zone, l.leaderZone = ns.cfg.Site.Zones()
	l.attractsLeaders = l.zone != "" && l.zone == l.leaderZone && !ns.cfg.Site.DiskWasSlow(slowDiskWithdrawal)
	return l
}

// labelMessage returns the message that announces this node's label, or nil if the node has no zone.
func (ns *clusterView) labelMessage() []byte {
	l := ns.localLabel()
	if l.zone == "" {
		return nil
	}
	silent := ns.SilentVoters()
	b := record.AppendUint(l.appendEncoded([]byte{messageZoneLabel}), uint64(len(silent)))
	for _, name := range silent {
		b = record.AppendString(b, name)
	}
	return b
}

// handleLabelMessage stores the content of a node's labelMessage.
func (ns *clusterView) handleLabelMessage(from raftnode.NodeID, r *record.Reader) {
	ns.handleLabel(from, r)
	l := ns.labels[from]
	l.silentVoters = nil
	for range min(r.Count(), maxReportingNodes) {
		l.silentVoters = append(l.silentVoters, r.String())
	}
	if r.Err() == nil {
		ns.storeLabel(from, l)
	}
}

// handleLabel decodes and stores the label of a node.
func (ns *clusterView) handleLabel(of raftnode.NodeID, r *record.Reader) {
	l := zoneLabel{zone: r.String(), leaderZone: r.String(), attractsLeaders: r.Bool()}
	if r.Err() == nil && isOptionalName(l.zone) && isOptionalName(l.leaderZone) {
		ns.storeLabel(of, receivedLabel{zoneLabel: l, received: true})
	}
}

func isOptionalName(name string) bool { return name == "" || CheckName(name) == nil }

// ageLabel counts a status report that a node has sent directly.
func (ns *clusterView) ageLabel(of raftnode.NodeID) {
	if l := ns.labels[of]; l.reportsSince <= maxReportsPerLabel {
		l.reportsSince++
		ns.storeLabel(of, l)
	}
}

func (ns *clusterView) storeLabel(of raftnode.NodeID, l receivedLabel) {
	if _, known := ns.labels[of]; known || len(ns.labels) < maxReportingNodes {
		ns.labels[of] = l
	}
}

// labelOf returns a member's label. Until the member has reported, the label has the member's last known zone.
func (ns *clusterView) labelOf(m raftnode.Member) zoneLabel {
	switch l := ns.labels[m.ID]; {
	case m.ID == ns.self:
		return ns.localLabel()
	case l.reportsSince > maxReportsPerLabel:
		return zoneLabel{}
	case l.received:
		return l.zoneLabel
	}
	return zoneLabel{zone: ns.cfg.Site.LastKnownZone(m.Name)}
}

// addZones adds zones, round-trip times and critical zones to a status whose nodes are the given members. It adds nothing unless a
// member has a zone.
func (ns *clusterView) addZones(s *api.StatusResponse, members []raftnode.Member) {
	own := &api.CellInfo{Name: ns.cfg.CellName}
	for i, m := range members {
		l := ns.labelOf(m)
		s.Nodes[i].Zone, s.Nodes[i].LeaderZone = l.zone, l.leaderZone
		if !m.Learner {
			own.Nodes = append(own.Nodes, m.Name)
		}
	}
	if !slices.ContainsFunc(s.Nodes, func(n *api.NodeStatus) bool { return n.GetZone() != "" }) {
		return
	}
	for i, roundTrip := range ns.cfg.Site.RoundTrips(members) {
		if id := members[i].ID; ns.reportIsFresh(id, ns.reports[id]) {
			s.Nodes[i].RoundTripUs = uint64(roundTrip.Microseconds())
		}
	}
	cells := []*api.CellInfo{own}
	for _, c := range ns.machine().Directory().Cells { // only the default cell has a directory
		if !c.Ended {
			cells = append(cells, &api.CellInfo{Name: c.Name, Nodes: machine.SeatNodeNames(c.Wanted)})
		}
	}
	slices.SortFunc(cells[1:], func(a, b *api.CellInfo) int { return cmp.Compare(a.GetName(), b.GetName()) })
	s.CriticalZones = clusterhealth.ZonesOf(s.Nodes).CriticalZones(cells)
}

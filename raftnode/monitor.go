package raftnode

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/shellcmd"
)

// A member without a leader may just have been offline while all other members were replaced, with new IDs and addresses. Or
// there is no leader to find, because quorum is lost or the cell was recreated without this node. So the member probes all nodes
// that it knows, learns the addresses of the current members from them, and otherwise tells the operator what to do.

const (
	monitorInterval    = time.Second
	leaderlessTimeout  = 3 * time.Second // how long a member is without a leader before it probes its peers; an election takes less
	diagnoseEveryTicks = 5               // the diagnosis is repeated after this many monitor intervals
)

// monitor runs in the background until the group stops. It checks periodically for a duplicate node, and diagnoses a missing
// leader.
func (g *Group) monitor() {
	ticker := time.NewTicker(monitorInterval)
	defer ticker.Stop()
	var duplicates duplicateDetector
	for leaderless := 0; ; {
		select {
		case <-ticker.C:
		case <-g.ctx.Done():
			return
		}
		if !g.replicaOpen.Load() {
			continue
		}
		duplicates.check(g.ctx, g.host)
		s := g.Status()
		if s.Leader != 0 || len(s.Members) == 0 {
			leaderless = 0
			g.noLeaderReason.Store(nil)
			continue
		}
		leaderless++
		if leaderless >= int(leaderlessTimeout/monitorInterval) &&
			leaderless%diagnoseEveryTicks == int(leaderlessTimeout/monitorInterval)%diagnoseEveryTicks {
			g.diagnoseNoLeader(s)
		}
	}
}

// diagnoseNoLeader probes the other nodes for the current members, and records why this member has no leader.
func (g *Group) diagnoseNoLeader(s Status) {
	h := g.host
	b, err := json.Marshal(probeRequest{Stage: stageMember, Name: h.cfg.Identity.Name})
	if err != nil {
		return
	}
	results, done := h.probeAll(g.ctx, g.id, b)
	defer done()
	found := noLeaderDiagnosis{self: h.cfg.Identity, dir: h.cfg.Dir, members: s.Members, directoryIDOf: h.registry.directoryIDOf}
	for r := range results {
		if r.err != nil {
			continue
		}
		switch origin := h.originOf(r.response); {
		case origin == originOtherCluster:
			found.foreignMember = r.response.Name
		case origin == originUnknown && r.response.SenderRemoved && !h.trustsAnyRejection():
			found.unconfirmedRemovalReporter = r.response.Name
		default:
			found.add(r.response)
		}
	}
	if g.ctx.Err() != nil {
		return
	}
	if found.removalReporter != "" && !found.knownAsMember {
		h.fail(fmt.Errorf("%w, according to %s; %s", ErrRemoved, found.removalReporter, rejoinHint(h.cfg.Identity.Name)))
		return
	}
	if err := h.learnAddresses(found.reportedMembers); err != nil {
		h.fail(err)
		return
	}
	reason := found.reason()
	if old := g.noLeaderReason.Swap(&reason); reason != "" && (old == nil || *old != reason) {
		g.log.Warn().Str("reason", reason).Msg("no leader found")
	}
}

// learnAddresses stores the member addresses that a peer reported, and connects to those members.
func (h *Host) learnAddresses(members []Member) error {
	changed := false
	for _, m := range members {
		if m.ID == 0 || m.ID == h.cfg.Identity.Node || m.Address == "" || len(m.Address) > maxAddressBytes ||
			len(m.Name) > maxNameBytes || h.Removed(m.ID) {
			continue
		}
		if h.registry.addressOf(m.ID).StartCount > 0 {
			continue // prefer the address that the member advertised itself
		}
		updated, err := h.registry.updateAddress(m.ID, storedAddress{Name: m.Name, Address: m.Address})
		if err != nil {
			return err
		}
		changed = changed || updated
	}
	if changed {
		h.setPeers()
	}
	return nil
}

// noLeaderDiagnosis collects the probe responses that a member without a leader has received.
type noLeaderDiagnosis struct {
	self          Identity
	dir           string
	members       []Member // the membership according to this node
	directoryIDOf func(NodeID) (uint64, bool)

	knownAsMember     bool     // some member of the group recognizes this node as a member
	reportedMembers   []Member // the members and addresses that the peers reported
	removalReporter   string   // the name of a member that reports this node as removed
	foreignMember     string   // the name of a member of a cell that this node never belonged to
	responders        []string // the names of the nodes that responded
	votersWithoutData []string // the names of voters that are running but have lost their data

	// unconfirmedRemovalReporter is the name of a node that reports this node as removed, but may belong to another cluster.
	unconfirmedRemovalReporter string
}

func (f *noLeaderDiagnosis) add(a probeResponse) {
	f.responders = append(f.responders, a.Name)
	switch {
	case a.Stage == stageMember && a.SenderStatus == senderIsMember:
		f.knownAsMember = true
		f.reportedMembers = append(f.reportedMembers, decodeMembers(a.MemberAddresses)...)
	case a.Stage == stageMember && a.SenderRemoved:
		f.removalReporter = a.Name
	case a.Stage == stageMember:
		f.foreignMember = a.Name
	case a.Stage == stageEmpty || a.Stage == stageAgreed || a.Stage == stageJoining:
		for _, m := range f.members {
			if _, met := f.directoryIDOf(m.ID); met && m.Name == a.Name && !m.Learner && !slices.Contains(f.votersWithoutData, a.Name) {
				f.votersWithoutData = append(f.votersWithoutData, a.Name)
			}
		}
	}
}

// reason explains why there is no leader, with advice for the operator. It returns "" if an election can still succeed.
func (f *noLeaderDiagnosis) reason() string {
	voters := 0
	var unreachable []string
	for _, m := range f.members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID != f.self.Node && !slices.Contains(f.responders, m.Name) {
			unreachable = append(unreachable, m.Name)
		}
	}
	slices.Sort(f.votersWithoutData)
	slices.Sort(unreachable)
	recover := fmt.Sprintf("stop %s and run on its machine: %s", f.self.Name, shellcmd.Format("conch members recover --data-dir=%s", f.dir))
	emptied := strings.Join(f.votersWithoutData, ", ") + " has lost its data"
	if len(f.votersWithoutData) > 1 {
		emptied = strings.Join(f.votersWithoutData, ", ") + " have lost their data"
	}
	switch {
	case f.unconfirmedRemovalReporter != "" && !f.knownAsMember:
		return fmt.Sprintf("%s reports that this node was removed, but may belong to another cluster: check its address. "+
			"If conch members ls does not list this node, it was removed; %s", f.unconfirmedRemovalReporter, rejoinHint(f.self.Name))
	case f.foreignMember != "" && !f.knownAsMember:
		return fmt.Sprintf(
			"the cluster of %s does not know this node: it was restored from a backup or recreated after the data in %s was written, "+
				"or it is another cluster at a reused address. Check the address first. "+
				"To join that cluster, start this node with an empty directory", f.foreignMember, f.dir)
	case voters-len(f.votersWithoutData) <= voters/2:
		return fmt.Sprintf("quorum lost: %s. Mount the disks again; if the data is permanently lost, %s", emptied, recover)
	case voters-len(f.votersWithoutData)-len(unreachable) <= voters/2:
		text := "quorum lost: start " + strings.Join(unreachable, ", ")
		if len(f.votersWithoutData) > 0 {
			text += "; " + emptied
		}
		return text +
			"; this node may only be cut off, so check that no other node has a leader; if none has, and their data is permanently lost, " +
			recover
	}
	return ""
}

package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// maxSilence is how long a voter may send no report before its link to this node counts as broken. It is longer than MaxReportAge,
// because a busy node or a retransmission at a distance is no broken link.
const maxSilence = 3 * time.Second

// SilentVoters returns the names of the other voters from which this node has had no report for 3 s.
func (ns *clusterView) SilentVoters() (names []string) {
	for _, m := range ns.group.Status().Members {
		if !m.Learner && m.ID != ns.self && ns.now()-ns.reports[m.ID].receivedAt > maxSilence {
			names = append(names, m.Name)
		}
	}
	return names
}

// brokenLinks returns how many voters a voter does not hear, or is not heard by. Only nodes with a zone announce whom they do not hear.
func (ns *clusterView) brokenLinks(of raftnode.Member, members []raftnode.Member) (count int) {
	ownSilent := ns.SilentVoters()
	misses := func(receiver, sender raftnode.Member) bool {
		if receiver.ID == ns.self {
			return slices.Contains(ownSilent, sender.Name)
		}
		return slices.Contains(ns.labels[receiver.ID].silentVoters, sender.Name)
	}
	for _, m := range members {
		if !m.Learner && m.ID != of.ID && (misses(of, m) || misses(m, of)) {
			count++
		}
	}
	return count
}

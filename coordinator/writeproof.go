package coordinator

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

const (
	// writeProofWindow is how long after the last request a replica keeps its proof up to date.
	writeProofWindow = 2 * time.Second
	// maxRaftStatusAge is how much earlier than a tick an entry can have been appended that the Raft status does not show yet.
	maxRaftStatusAge = 100 * time.Millisecond
	// unusedSessionID is the ID of no session. A keep-alive for it makes a leader of any version append an entry that changes nothing.
	unusedSessionID sessions.ID = math.MaxInt64
	// standbyReopenTime is the longest delay before a holder's second attempt at a standby.
	standbyReopenTime = 10 * time.Second
	// minFleetSessions is a fifth of the holders for which a tenth of a core is enough. Fewer holders need no standbys to fail over.
	minFleetSessions = 200
)

// writeProver shows that a replica can be part of a quorum now, also in an idle cell. It makes the leader append an entry, and waits
// until the replica has synced and applied an entry that was not in its log before. Applying alone proves nothing about the
// disk, because the other replicas can commit the entry.
//
// Callers share the proofs: each caller decides from the age of a proof whether it is newer than its own check.
type writeProver struct {
	requested atomic.Bool
	published atomic.Pointer[writeProof] // nil before the first request

	// The loop owns the other fields. Times are on the loop's clock.
	activeUntil time.Duration
	waiting     bool          // the replica has yet to sync and apply an entry after lastIndex
	lastIndex   uint64        // the end of the log at startedAt
	startedAt   time.Duration // when the proof in progress began
	syncedAt    time.Duration // when the last successful proof began, or 0
}

// writeProof is the immutable result of a writeProver.
type writeProof struct {
	syncedAt time.Duration
	contacts []peerContact
}

type peerContact struct {
	node          string
	lastContactAt time.Duration
}

// recordProgress completes the proof in progress once the replica has synced and applied a new entry.
func (p *writeProver) recordProgress(applied uint64, status raftnode.Status) {
	if p.waiting && min(applied, status.Synced) > p.lastIndex {
		p.waiting, p.syncedAt = false, p.startedAt
	}
}

// advanceWriteProof starts a requested proof, and publishes the progress. It runs in every tick of the loop.
func (s *cellServer) advanceWriteProof() {
	p, now := &s.prover, s.loop.Now()
	requested := p.requested.Swap(false)
	if requested {
		p.activeUntil = now + writeProofWindow
	}
	if now >= p.activeUntil {
		p.waiting = false
		return
	}
	status := s.loop.Group.Status()
	applied, _ := s.cell.Applied()
	p.recordProgress(applied, status)
	if requested && s.cell.Leader() != 0 {
		if !p.waiting {
			p.waiting, p.lastIndex, p.startedAt = true, status.Last, now-maxRaftStatusAge
		}
		s.cell.RecordKeepAlive(unusedSessionID, 1)
		s.cell.ExpediteKeepAlives()
		s.cell.Flush()
	}
	proof := &writeProof{syncedAt: p.syncedAt}
	for _, m := range status.Members {
		if m.ID != status.Node && slices.Contains(status.Voters, m.ID) {
			proof.contacts = append(proof.contacts, peerContact{m.Name, now - s.peers.TimeSinceReport(m.ID)})
		}
	}
	p.published.Store(proof)
}

// requestWriteProof returns the replica's last proof, and has the loop start the next. Any goroutine may call it.
func (s *cellServer) requestWriteProof() *api.WriteProof {
	s.prover.requested.Store(true)
	result, proof := &api.WriteProof{}, s.prover.published.Load()
	if proof == nil {
		return result
	}
	ageMillis := func(at time.Duration) uint64 {
		if at <= 0 {
			return 0
		}
		return proofAgeMillis(s.loop.Now() - at)
	}
	result.SyncedAgeMs = ageMillis(proof.syncedAt)
	for _, c := range proof.contacts {
		result.Contacts = append(result.Contacts, &api.PeerContact{Node: c.node, AgeMs: ageMillis(c.lastContactAt)})
	}
	return result
}

// proofAgeMillis rounds an age up, because 0 means never.
func proofAgeMillis(age time.Duration) uint64 { return uint64(age.Milliseconds()) + 1 }

// provenReplicaReports is like replicaReports, but adds the proofs, and requests the next proofs.
func (cs *cellRegistry) provenReplicaReports() []*api.CellReplica {
	servers := map[uint64]*cellServer{}
	for _, s := range cs.runningServers() {
		servers[uint64(s.loop.Group.ID())] = s
	}
	list, check := cs.replicaReports(), cs.requestSelfCheck()
	for _, r := range list {
		r.Proof = &api.WriteProof{}
		if s := servers[r.GetNumber()]; s != nil {
			r.Proof = s.requestWriteProof()
			check.addTo(r.Proof, s.name)
		}
	}
	if isFleetReopeningStandbys(cs.defaultCell.cfg.hostNow(), list) {
		list[0].Proof.HandshakesBackedUp = true
	}
	return list
}

// isFleetReopeningStandbys reports whether many holders may still lack the standby connections that a restart of this node has cost
// them. Holders open the next standby after a random delay, so no node has a backlog of handshakes just after a quick restart.
func isFleetReopeningStandbys(uptime time.Duration, replicas []*api.CellReplica) bool {
	var count uint64
	for _, r := range replicas {
		count += r.GetSessions()
	}
	return uptime < standbyReopenTime && count >= minFleetSessions
}

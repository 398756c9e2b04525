package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A copy of a data directory lets a second process run as the same member, for example on a cloned or restored machine. One
// process may lack entries that the other acknowledged, and both vote. So only one of them may run:
//
//   - Before a node with data connects to its peers, it probes whether they receive messages from another process with its node
//     ID. If the peers keep receiving such messages, the node stops without having taken part.
//   - Copies that start while no peer is running miss that check. The copies then keep displacing each other's connections
//     to the peers. Both notice the losses and probe, and the peers report each copy to the other. The copy that started later
//     stops.

const (
	sightingRetention       = 10 * time.Second       // how long a node remembers the processes that it has seen
	duplicateProbeInterval  = 300 * time.Millisecond // the time between two probes at startup; running nodes send messages more often
	duplicateSilenceTimeout = time.Second            // a duplicate process that is silent for longer counts as stopped
	extraResponsesTimeout   = time.Second            // how long a node waits for more probe responses after the first
	probeTimeout            = 3 * time.Second        // how long a node waits for probe responses; with TLS, they take four round trips
	// A node that has lost suspiciousConnLosses connections within connLossWindow probes for a duplicate of itself. Two copies
	// displace each other only every six round trips.
	suspiciousConnLosses = 4
	connLossWindow       = 10 * time.Second
)

// processInfo identifies one run of a node's process to its peers.
type processInfo struct {
	ID uint64 `json:"number"`
	// Starting is set if the process has not connected to its peers yet.
	Starting bool `json:"starting,omitempty"`
	// UptimeMillis is how long the process has been running.
	UptimeMillis int64 `json:"uptime_ms"`
}

// duplicateNode describes another process that runs with the same node ID as the sender of a probe.
type duplicateNode struct {
	// ProcessID is 0 if the duplicate was seen only through Raft messages, which carry no process ID.
	ProcessID    uint64 `json:"number,omitempty"`
	UptimeMillis int64  `json:"uptime_ms,omitempty"`
	// LastSeenAgoMillis is the time since the duplicate was last seen. Address is the node's best known address.
	LastSeenAgoMillis int64  `json:"heard_ms"`
	Address           string `json:"address,omitempty"`
}

// startedAfter reports whether process p was started after its duplicate t.
func (p processInfo) startedAfter(t duplicateNode) bool {
	return t.ProcessID == 0 || p.UptimeMillis < t.UptimeMillis || (p.UptimeMillis == t.UptimeMillis && p.ID > t.ProcessID)
}

// processTracker records which processes have recently acted as each peer, to detect duplicate nodes.
type processTracker struct {
	mu            sync.Mutex
	lastMessageAt map[NodeID]time.Duration     // when the latest message arrived from each node
	probers       map[NodeID][]processSighting // the processes that sent probes, for at most maxMembers nodes
}

// processSighting records when a process sent a probe.
type processSighting struct {
	processInfo
	at time.Duration
}

func newProcessTracker() *processTracker {
	return &processTracker{lastMessageAt: map[NodeID]time.Duration{}, probers: map[NodeID][]processSighting{}}
}

func (s *processTracker) recordMessage(id NodeID, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastMessageAt[id] = now
}

// recordDisconnect records that a node's connection has closed, which usually means that its process has exited. It also forgets
// the node's startup probes, so that a restarted process does not wait for its predecessor.
func (s *processTracker) recordDisconnect(id NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.lastMessageAt, id)
	if list := slices.DeleteFunc(s.probers[id], func(o processSighting) bool { return o.Starting }); len(list) > 0 {
		s.probers[id] = list
	} else {
		delete(s.probers, id)
	}
}

// findDuplicate records a probe from process p, and returns the most recently seen other process with the same node ID, or nil.
func (s *processTracker) findDuplicate(id NodeID, p processInfo, now time.Duration) (newest *duplicateNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := func(t duplicateNode, at time.Duration) {
		t.LastSeenAgoMillis = (now - at).Milliseconds()
		if newest == nil || t.LastSeenAgoMillis < newest.LastSeenAgoMillis {
			newest = &t
		}
	}
	if at, ok := s.lastMessageAt[id]; ok && p.Starting && now-at < sightingRetention {
		found(duplicateNode{}, at)
	}
	list := slices.DeleteFunc(s.probers[id], func(o processSighting) bool { return o.ID == p.ID || now-o.at >= sightingRetention })
	for _, o := range list {
		found(duplicateNode{ProcessID: o.ID, UptimeMillis: o.UptimeMillis + (now - o.at).Milliseconds()}, o.at)
	}
	if _, known := s.probers[id]; known || len(s.probers) < maxMembers {
		s.probers[id] = append(list[max(0, len(list)-2):], processSighting{p, now})
	}
	return newest
}

// duplicateOf returns another process that runs as the sender of a probe, or nil.
func (h *Host) duplicateOf(from NodeID, directoryID uint64, p processInfo) *duplicateNode {
	if known, met := h.registry.directoryIDOf(from); met && known != directoryID {
		return nil // a different directory is not a copy
	}
	t := h.processes.findDuplicate(from, p, h.now())
	if t != nil {
		t.Address = h.AddressOf(h.LookUpNode(from))
	}
	return t
}

// localProcess describes this process for a probe.
func (h *Host) localProcess(starting bool) processInfo {
	return processInfo{ID: h.processID(), Starting: starting, UptimeMillis: (h.now() - h.startedAt).Milliseconds()}
}

// probeForDuplicate probes the other nodes, and returns the most recently seen duplicate of this node, or nil. It returns an error
// if no node responded, although some may be running.
func (h *Host) probeForDuplicate(ctx context.Context, starting bool) (newest *duplicateNode, err error) {
	b, err := json.Marshal(probeRequest{Stage: stageStarting, Name: h.cfg.Identity.Name, Process: new(h.localProcess(starting))})
	if err != nil {
		return nil, err
	}
	results, done := h.probeAll(ctx, 0, b)
	defer done()
	var enough <-chan time.Time // nil until a node has responded
	for {
		select {
		case r, more := <-results:
			switch {
			case !more:
				return newest, err
			case r.err == nil && enough == nil:
				enough, err = time.After(extraResponsesTimeout), nil
			case mayBeRunning(r.err) && enough == nil:
				err = r.err
			}
			if d := r.response.Duplicate; d != nil && (newest == nil || d.LastSeenAgoMillis < newest.LastSeenAgoMillis) {
				newest = d
			}
		case <-enough:
			return newest, nil
		}
	}
}

// checkNoDuplicate returns an error if another process runs with a copy of this node's data directory. It is called before this
// node connects to its peers.
func (h *Host) checkNoDuplicate(ctx context.Context) error {
	if len(h.dir.stored.InitializedCells) == 0 || len(h.knownAddresses()) == 0 {
		return nil
	}
	for seen, last := 0, h.now(); ; {
		t, err := h.probeForDuplicate(ctx, true)
		if err != nil {
			h.cfg.Logger.Warn().Err(err).
				Msg("cannot check whether another process runs with a copy of this data directory, because no peer responds; starting anyway")
		}
		if t == nil || !h.localProcess(true).startedAfter(*t) || ctx.Err() != nil {
			return nil
		}
		now, silent := h.now(), time.Duration(t.LastSeenAgoMillis)*time.Millisecond
		if silent > duplicateSilenceTimeout {
			return nil // the duplicate stopped without closing its connections, for example in a power failure
		}
		if now-silent > last {
			seen++
		}
		if seen > 2 {
			return duplicateNodeError(*t, h.cfg.Identity.Name)
		}
		last = now
		select {
		case <-time.After(duplicateProbeInterval):
		case <-ctx.Done():
		}
	}
}

func duplicateNodeError(t duplicateNode, name string) error {
	where := ""
	if t.Address != "" {
		where = ", at " + t.Address
	}
	return fmt.Errorf("%w as %s%s; stop one of the two processes. To add a separate node, use another name and an empty directory",
		ErrDuplicateNode, name, where)
}

// duplicateDetector checks, while the node runs, whether another process runs with a copy of the node's data directory.
type duplicateDetector struct {
	// lostConns holds the host's count of lost connections at the previous checks, oldest first.
	lostConns            [connLossWindow / monitorInterval]uint64
	consecutiveSightings int // how many checks in a row have found a duplicate
}

// check runs every monitorInterval, and stops the node if an older duplicate process is running.
func (s *duplicateDetector) check(ctx context.Context, h *Host) {
	losses := h.lostConns.Load()
	lost := losses - s.lostConns[0]
	copy(s.lostConns[:], s.lostConns[1:])
	s.lostConns[len(s.lostConns)-1] = losses
	if lost < suspiciousConnLosses && s.consecutiveSightings == 0 {
		return
	}
	t, _ := h.probeForDuplicate(ctx, false) // after an error, further losses repeat the probe
	if t == nil || time.Duration(t.LastSeenAgoMillis)*time.Millisecond > 3*monitorInterval {
		s.consecutiveSightings = 0
		return
	}
	s.consecutiveSightings++
	if s.consecutiveSightings < 3 {
		return
	}
	if h.localProcess(false).startedAfter(*t) {
		h.fail(duplicateNodeError(*t, h.cfg.Identity.Name))
		return
	}
	h.cfg.Logger.Error().Str("address", t.Address).
		Msg("another process is running with a copy of this data directory; it started later and will stop")
	s.consecutiveSightings = 0
}

// addressProbe is the result of a probe to one address: a response or an error.
type addressProbe struct {
	response probeResponse
	err      error
}

// probeAll sends a probe to every known peer address. The returned channel delivers the results, and is closed after the last.
// The caller must call done when it needs no more results.
func (h *Host) probeAll(ctx context.Context, group GroupID, question []byte) (results <-chan addressProbe, done func()) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	list := h.knownAddresses()
	found := make(chan addressProbe, len(list))
	var probes sync.WaitGroup
	for _, address := range list {
		probes.Go(func() {
			a, err := h.probe(ctx, group, Member{Address: address}, question)
			if err != nil {
				found <- addressProbe{err: fmt.Errorf("%s: %w", address, err)}
				return
			}
			found <- addressProbe{response: a}
		})
	}
	go func() {
		probes.Wait()
		close(found)
	}()
	return found, func() {
		cancel()
		probes.Wait()
	}
}

// knownAddresses returns all addresses at which other nodes may be listening.
func (h *Host) knownAddresses() (list []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	add := func(m Member) {
		for _, address := range h.candidateAddresses(m) {
			if m.ID != h.cfg.Identity.Node && !slices.Contains(list, address) {
				list = append(list, address)
			}
		}
	}
	for _, m := range h.cfg.Contacts {
		add(m)
	}
	for _, members := range h.members {
		for _, m := range members {
			add(m)
		}
	}
	for _, id := range h.registry.nodesWithAddress() {
		add(Member{ID: id})
	}
	return list
}

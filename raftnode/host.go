package raftnode

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/disk"
)

// lockFile is the file in the data directory that a process locks while it uses the directory.
const lockFile = "lock"

// cellsDir is the subdirectory of the data directory that contains one directory for each cell.
const cellsDir = "cells"

// Host is the local node of a cluster. It owns the data directory, the connections to the other nodes, and the Raft groups.
type Host struct {
	cfg       HostConfig
	lock      io.Closer
	transport Transport
	registry  *peerRegistry
	dir       *dataDir
	now       func() time.Duration
	startedAt time.Duration
	processID func() uint64 // returns a random ID for this process, generated on first use
	processes *processTracker
	lostConns atomic.Uint64 // counts the lost connections to and from peers
	// dropIncoming is set once a peer has rejected this node while it waits for an invitation. Its groups then receive no
	// messages, so the node neither votes nor accepts data under the ID of the member that it is to replace.
	dropIncoming atomic.Bool
	// nextUnconfirmedWarning is the earliest time, on the clock now, for the next warning about an ignored rejection.
	nextUnconfirmedWarning atomic.Int64

	nodeByReplicaPrefix atomic.Pointer[map[NodeID]NodeID] // maps ReplicaID(node, 0) to the ID of each known node

	mu       sync.Mutex
	closed   bool
	fatalErr error // the first failure of the node as a whole; no group can run after it
	rand     *rand.Rand
	groups   map[GroupID]*Group
	// startedEmpty is set if the node's group started with neither data nor a list of initial members.
	startedEmpty bool
	// members holds the current members of each group, and removed the sorted IDs of the former members.
	members map[GroupID][]Member
	removed map[GroupID][]NodeID
}

var _ Receiver = (*Host)(nil)

// NewHost locks the data directory, which must be new or this node's, and starts the transport. Start groups with
// StartGroup.
func NewHost(cfg HostConfig) (*Host, error) {
	id := cfg.Identity
	if id.Cluster == 0 || id.Node == 0 || id.Node >= maxNodeID || len(id.Name) > maxNameBytes {
		return nil, fmt.Errorf("raftnode: invalid identity (cluster %x, node %v, name %q): cluster and node must not be 0, the node id must be at most %v, and the name at most %d bytes",
			id.Cluster, id.Node, id.Name, maxNodeID-1, maxNameBytes)
	}
	cfg.FS = cmp.Or[disk.FS](cfg.FS, disk.OS{})
	h := &Host{
		cfg:       cfg,
		now:       cfg.Now,
		groups:    map[GroupID]*Group{},
		members:   map[GroupID][]Member{},
		removed:   map[GroupID][]NodeID{},
		processes: newProcessTracker(),
		processID: sync.OnceValue(rand.Uint64),
	}
	if h.now == nil {
		begin := time.Now()
		h.now = func() time.Duration { return time.Since(begin) }
	}
	h.startedAt = h.now()
	seed := cfg.Seed
	if seed == 0 {
		var b [8]byte
		if _, err := crand.Read(b[:]); err != nil {
			return nil, fmt.Errorf("raftnode: cannot get a random seed: %w", err)
		}
		seed = binary.LittleEndian.Uint64(b[:])
	}
	h.rand = rand.New(rand.NewPCG(seed, uint64(id.Node)))
	if err := h.lockDataDir(); err != nil {
		return nil, err
	}
	var err error
	h.transport, err = cfg.Transport(h.cfg.Identity, h)
	if err != nil {
		_ = h.lock.Close()
		return nil, fmt.Errorf("raftnode: cannot start the transport: %w", err)
	}
	if err := h.checkNoDuplicate(context.Background()); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	h.setPeers()
	return h, nil
}

// lockDataDir locks the data directory and checks that it belongs to this node.
func (h *Host) lockDataDir() error {
	if err := h.cfg.FS.MkdirAll(h.cfg.Dir); err != nil {
		return fmt.Errorf("raftnode: cannot create data directory %s: %w", h.cfg.Dir, err)
	}
	lock, err := h.cfg.FS.Lock(path.Join(h.cfg.Dir, lockFile))
	if err != nil {
		return fmt.Errorf("raftnode: cannot use data directory %s: %w", h.cfg.Dir, err)
	}
	h.dir, err = openDataDir(h.cfg.FS, h.cfg.Dir, h.cfg.Identity, h.cfg.Level)
	if err == nil {
		h.cfg.Identity = h.dir.self
		h.registry, err = openPeerRegistry(h.cfg.FS, h.cfg.Dir)
	}
	if err == nil && len(h.dir.stored.InitializedCells) == 0 {
		h.registry.provisional = true
	}
	if err != nil {
		_ = lock.Close()
		return err
	}
	h.lock = lock
	return nil
}

// StartGroup starts a group from its directory. A group without data and with several initial members bootstraps in the
// background, once all of those members have responded. Until then, its Status has no members.
func (h *Host) StartGroup(cfg GroupConfig) (*Group, error) {
	if err := validateCell(cfg.Cell); err != nil {
		return nil, err
	}
	g := newGroup(h, cfg)
	if err := h.reserveGroup(g); err != nil {
		return nil, err
	}
	err := g.prepareBootstrap()
	if err == nil && g.bootstrapper == nil {
		replica := g.replicaConfig()
		replica.Initial = cfg.Initial
		err = g.openReplica(replica, nil)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil {
		err = h.checkUsable()
	}
	if err != nil {
		delete(h.groups, g.id)
		return nil, errors.Join(err, g.close())
	}
	h.groups[g.id] = g
	g.publishStatus()
	if g.bootstrapper != nil {
		g.workers.Go(g.bootstrap)
	}
	if cfg.Incarnation == 0 {
		g.workers.Go(g.monitor)
	}
	go g.run() // Stop waits for this goroutine
	return g, nil
}

// checkUsable returns an error if the host is closed or has failed. The caller must hold mu.
func (h *Host) checkUsable() error {
	if h.closed {
		return ErrStopped
	}
	return h.fatalErr
}

// reserveGroup reserves the group's ID and cell name, so that a concurrent call cannot start the same group. It also determines
// whether the cell has had data on this node.
func (h *Host) reserveGroup(g *Group) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return ErrStopped
	}
	if _, taken := h.groups[g.id]; taken {
		return fmt.Errorf("raftnode: group %v is already running", g.id)
	}
	for _, other := range h.groups {
		if other != nil && other.cell == g.cell {
			return fmt.Errorf("raftnode: cell %q is already served by group %v", g.cell, other.id)
		}
	}
	g.hadData = h.dir.cellInitialized(g.cell)
	if g.cfg.Incarnation != 0 {
		var err error
		g.hadData, err = h.Incarnations().checkStartable(g.cfg)
		if err != nil {
			return err
		}
	} else {
		h.startedEmpty = !g.hadData && len(g.cfg.Initial) == 0
	}
	h.groups[g.id] = nil
	g.rand = rand.New(rand.NewPCG(h.rand.Uint64(), h.rand.Uint64()))
	return nil
}

// validateCell rejects cell names that are not valid directory names on every operating system.
func validateCell(name string) error {
	ok := len(name) >= 1 && len(name) <= 63
	for _, c := range []byte(name) {
		ok = ok && ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-')
	}
	if !ok {
		return fmt.Errorf("raftnode: invalid cell name %q: it must be 1 to 63 lower-case letters, digits and hyphens", name)
	}
	return nil
}

// Group returns a running group, or nil.
func (h *Host) Group(id GroupID) *Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.groups[id]
}

// Release stops a group and frees its ID and cell name for another StartGroup.
func (h *Host) Release(g *Group) {
	g.Stop()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.groups[g.id] == g {
		delete(h.groups, g.id)
	}
}

// Floor returns the lowest feature level that a binary must support to open the data directory, or 0 if there is no minimum.
func (h *Host) Floor() int { return h.dir.minLevel() }

// RaiseFloor durably records that only binaries that support the given feature level may open the data directory.
func (h *Host) RaiseFloor(level int) error { return h.dir.raiseMinLevel(level) }

// StopDiverged stops the node because its state differed from the majority's at the given log index. The data directory cannot be
// opened again.
func (h *Host) StopDiverged(index uint64) { h.fail(h.dir.markDiverged(index)) }

// Close stops all groups and the transport, and unlocks the data directory.
func (h *Host) Close() error {
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return nil
	}
	h.closed = true
	groups := h.runningGroups()
	h.mu.Unlock()
	for _, g := range groups {
		g.Stop()
	}
	return errors.Join(h.transport.Close(), h.lock.Close())
}

// runningGroups returns the started groups, sorted by ID. The caller must hold mu.
func (h *Host) runningGroups() []*Group {
	var list []*Group
	for _, g := range h.groups {
		if g != nil {
			list = append(list, g)
		}
	}
	slices.SortFunc(list, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	return list
}

// membersChanged records the members of a group. The first non-empty membership means that the group has data on this node,
// which the host records durably before the replica sends any vote or acknowledgement.
func (h *Host) membersChanged(g *Group, members []Member, removed []NodeID) {
	if g.cfg.Incarnation != 0 {
		g.incarnationMembersChanged(members, removed)
		return
	}
	var err error
	h.mu.Lock()
	h.members[g.id], h.removed[g.id] = members, removed
	if len(members) > 0 {
		err = h.dir.markCellInitialized(g.cell)
	}
	h.mu.Unlock()
	if err != nil {
		h.fail(err)
	}
	h.setPeers()
}

// setPeers passes the addresses of the other nodes to the transport. Until this node has bootstrapped or joined a group, it
// dials no peers, because they would record its directory ID while the directory may still be replaced.
func (h *Host) setPeers() {
	h.mu.Lock()
	defer h.mu.Unlock()
	addresses := map[NodeID][]string{}
	if !h.knowsMembers() { // after a restore or a replacement, the IDs of the contacts belong to no node
		for _, c := range h.cfg.Contacts {
			addresses[c.ID] = h.candidateAddresses(c)
		}
	}
	for _, id := range h.registry.nodesWithAddress() {
		addresses[id] = h.candidateAddresses(Member{ID: id})
	}
	for id := range addresses {
		if h.wasRemoved(id) {
			delete(addresses, id)
			h.registry.forgetAddress(id)
		}
	}
	for _, members := range h.members {
		for _, m := range members {
			addresses[m.ID] = h.candidateAddresses(m)
		}
	}
	if len(h.members) == 0 && len(h.dir.stored.InitializedCells) == 0 {
		for id := range addresses {
			addresses[id] = nil
		}
	}
	delete(addresses, h.cfg.Identity.Node)
	h.indexNodeIDs(addresses)
	h.transport.SetPeers(addresses)
}

// knowsMembers reports whether a group has reported its members. The caller must hold mu.
func (h *Host) knowsMembers() bool {
	for _, members := range h.members {
		if len(members) > 0 {
			return true
		}
	}
	return false
}

// wasRemoved reports whether a node was removed from a group and belongs to no other group. The caller must hold mu.
func (h *Host) wasRemoved(id NodeID) (removed bool) {
	for group, members := range h.members {
		if slices.ContainsFunc(members, func(m Member) bool { return m.ID == id }) {
			return false
		}
		_, gone := slices.BinarySearch(h.removed[group], id)
		removed = removed || gone
	}
	return removed
}

// LookUpNode looks up a node's name and address in the groups' members, then in the configured contacts and the stored addresses. It
// returns the zero Member for an unknown node.
func (h *Host) LookUpNode(id NodeID) Member {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, members := range h.members {
		for _, m := range members {
			if m.ID == id {
				return m
			}
		}
	}
	for _, c := range h.cfg.Contacts {
		if c.ID == id {
			return c
		}
	}
	if w := h.registry.addressOf(id); w.Address != "" {
		return Member{ID: id, Name: w.Name, Address: w.Address}
	}
	return Member{}
}

// ReceiveMessage implements Receiver.
func (h *Host) ReceiveMessage(group GroupID, from NodeID, m *raftpb.Message) {
	h.processes.recordMessage(from, h.now())
	if g, from := h.resolveSender(group, from); g != nil {
		g.restoreReplicaIDs(from, m)
		_ = g.inbox.addMessage(PeerMessage{From: from, Message: m, At: h.now()}) // a full inbox drops the message, as a network might
	}
}

// ReceivePayload implements Receiver.
func (h *Host) ReceivePayload(group GroupID, from NodeID, payload []byte) {
	h.processes.recordMessage(from, h.now())
	if g, from := h.resolveSender(group, from); g != nil {
		_ = g.inbox.addPayload(PeerPayload{from, payload}) // a full inbox drops the message, as a network might
	}
}

// ReceiveSnapshot implements Receiver.
func (h *Host) ReceiveSnapshot(group GroupID, from NodeID, m *raftpb.Message, r io.Reader) error {
	g, from := h.resolveSender(group, from)
	if g == nil {
		return fmt.Errorf("raftnode: node %v does not serve group %v", h.cfg.Identity.Node, group)
	}
	g.restoreReplicaIDs(from, m)
	return g.receiveSnapshot(from, m, r)
}

// SnapshotSent implements Receiver.
func (h *Host) SnapshotSent(group GroupID, to NodeID, index uint64, err error) {
	if g, to := h.resolveRecipient(group, to); g != nil {
		_ = g.inbox.put(func() error { // fails only when the group has ended
			g.inbox.inputs.SnapshotsSent = append(g.inbox.inputs.SnapshotsSent, SnapshotResult{to, index, err})
			return nil
		})
	}
}

// Unreachable implements Receiver.
func (h *Host) Unreachable(group GroupID, to NodeID) {
	if g, to := h.resolveRecipient(group, to); g != nil {
		_ = g.inbox.put(func() error { // fails only when the group has ended
			g.inbox.inputs.Unreachable = addNode(g.inbox.inputs.Unreachable, to)
			return nil
		})
	}
}

// PeerLost implements Receiver.
func (h *Host) PeerLost(node NodeID) {
	h.lostConns.Add(1)
	h.processes.recordDisconnect(node)
	h.mu.Lock()
	groups := h.runningGroups()
	h.mu.Unlock()
	for _, g := range groups {
		lost := g.memberIDsOnNode(node)
		_ = g.inbox.put(func() error { // fails only when the group has ended
			for _, id := range lost {
				g.inbox.inputs.Lost = addNode(g.inbox.inputs.Lost, id)
			}
			return nil
		})
	}
}

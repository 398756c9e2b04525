package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/raftnode/disk"
)

// A node that lost its data directory has lost its votes and acknowledgements. With an empty directory, the node could help to
// elect a leader that lacks acknowledged entries. So every data directory has a random ID, which the node sends when it
// connects. Every node stores the directory IDs of its peers on disk. A node that connects with a different directory ID is
// rejected, and stops.
//
// A node stores a peer's directory ID before it accepts the first message from that peer. A lost directory goes unnoticed only
// if none of the nodes that the peer now connects to had seen the old directory.

// peersFile is the file in the data directory that stores the directory IDs of the other nodes. If the file is missing, the node
// accepts and stores the next ID that each peer sends.
const peersFile = "peers"

const maxPeersBytes = 64 << 10

// storedPeers is the content of peersFile: the directory ID and the address of each node, with all IDs in hexadecimal.
type storedPeers struct {
	Version     int                      `json:"version"`
	Directories map[string]string        `json:"directories"`
	Addresses   map[string]storedAddress `json:"addresses,omitempty"`
	SourceIPs   map[string]string        `json:"source_ips,omitempty"`
}

// peerRegistry stores the directory IDs and addresses of the other nodes, and rejects a node that comes back with a different
// data directory.
type peerRegistry struct {
	fs  disk.FS
	dir string

	mu           sync.Mutex
	directoryIDs map[NodeID]uint64
	addresses    map[NodeID]storedAddress // at most maxMembers entries
	sourceIPs    map[string]string        // where each node last connected from, by encoded ID; at most maxMembers entries
	// provisional is set while this node has no data. The node then accepts no Raft messages, so a peer's directory ID may still
	// change, and directory IDs are not written to disk.
	provisional bool
}

// openPeerRegistry reads peersFile.
func openPeerRegistry(filesystem disk.FS, dir string) (*peerRegistry, error) {
	a := &peerRegistry{fs: filesystem, dir: dir, directoryIDs: map[NodeID]uint64{}, addresses: map[NodeID]storedAddress{}}
	a.sourceIPs = map[string]string{}
	var s storedPeers
	name := dir + "/" + peersFile
	err := readChecksummedJSON(filesystem, name, maxPeersBytes, &s)
	if errors.Is(err, fs.ErrNotExist) {
		return a, nil
	}
	if err != nil {
		return nil, err
	}
	if s.Version != 1 {
		return nil, fmt.Errorf(
			"raftnode: %s has format version %d, but this binary reads version 1: use the binary that wrote it, or a newer one",
			name, s.Version)
	}
	maps.Copy(a.sourceIPs, s.SourceIPs)
	for node, directory := range s.Directories {
		id, err1 := strconv.ParseUint(node, 16, 64)
		number, err2 := strconv.ParseUint(directory, 16, 64)
		if err := errors.Join(err1, err2); err != nil {
			return nil, fmt.Errorf("raftnode: %s: %w", name, err)
		}
		a.directoryIDs[NodeID(id)] = number
	}
	for node, w := range s.Addresses {
		id, err := strconv.ParseUint(node, 16, 64)
		if err != nil {
			return nil, fmt.Errorf("raftnode: %s: %w", name, err)
		}
		a.addresses[NodeID(id)] = w
	}
	return a, nil
}

// admit durably stores the directory ID of a new node, and returns ErrOtherDirectory if a known node's directory ID has changed.
// Any other error is a disk error.
func (a *peerRegistry) admit(node NodeID, directoryID uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.provisional {
		a.directoryIDs[node] = directoryID
		return nil
	}
	known, ok := a.directoryIDs[node]
	if ok && known == directoryID {
		return nil
	}
	if ok {
		return ErrOtherDirectory
	}
	next := maps.Clone(a.directoryIDs)
	next[node] = directoryID
	return a.write(next)
}

// finalize stores the directory IDs seen so far, and the IDs found during bootstrap, before this node accepts its first message.
// From then on the IDs must not change.
func (a *peerRegistry) finalize(found map[NodeID]uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.provisional {
		return nil
	}
	next := maps.Clone(a.directoryIDs)
	maps.Copy(next, found)
	if len(next) > 0 {
		if err := a.write(next); err != nil {
			return err
		}
	}
	a.provisional = false
	return nil
}

// write durably stores the directory IDs and addresses. The caller must hold mu.
func (a *peerRegistry) write(known map[NodeID]uint64) error {
	s := storedPeers{Version: 1, Directories: map[string]string{}, Addresses: map[string]storedAddress{}, SourceIPs: a.sourceIPs}
	for id, number := range known {
		s.Directories[id.encoded()] = strconv.FormatUint(number, 16)
	}
	for id, w := range a.addresses {
		s.Addresses[id.encoded()] = w
	}
	if err := writeChecksummedJSON(a.fs, a.dir, peersFile, s); err != nil {
		return err
	}
	a.directoryIDs = known
	return nil
}

// updateAddress durably stores a node's address, unless the same or a newer address is already stored. On a full disk, the
// address stays in memory until the next write.
func (a *peerRegistry) updateAddress(node NodeID, w storedAddress) (updated bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old, known := a.addresses[node]
	if w.StartCount < old.StartCount || w == old || (!known && len(a.addresses) >= maxMembers) {
		return false, nil
	}
	a.addresses[node] = w
	if err := a.write(a.directoryIDs); !isDiskFull(err) {
		return true, err
	}
	return true, nil
}

// updateSourceIP durably stores the IP address from which a node has connected.
func (a *peerRegistry) updateSourceIP(node NodeID, ip string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	old, known := a.sourceIPs[node.encoded()]
	if ip == old || (!known && len(a.sourceIPs) >= maxMembers) {
		return nil
	}
	a.sourceIPs[node.encoded()] = ip
	if a.provisional {
		return nil // finalize writes the file
	}
	return a.write(a.directoryIDs)
}

// nodesWithAddress returns the sorted IDs of the nodes that have a stored address.
func (a *peerRegistry) nodesWithAddress() []NodeID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.addresses))
}

// forgetAddress drops the address of a removed node from memory. The file is updated with the next write.
func (a *peerRegistry) forgetAddress(node NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.addresses, node)
	delete(a.sourceIPs, node.encoded())
}

func (a *peerRegistry) addressOf(node NodeID) storedAddress {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.addresses[node]
}

// directoryIDOf returns the recorded ID of a node's data directory.
func (a *peerRegistry) directoryIDOf(node NodeID) (number uint64, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	number, known = a.directoryIDs[node]
	return number, known
}

// encodedDirectoryIDs returns all recorded directory IDs in hexadecimal, sorted.
func (a *peerRegistry) encodedDirectoryIDs() (list []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range a.directoryIDs {
		list = append(list, strconv.FormatUint(id, 16))
	}
	slices.Sort(list)
	return list
}

// RecordedPeer returns a peer's directory ID and the IP address from which the peer last connected, for the transport. A value that is
// not recorded is zero.
func (h *Host) RecordedPeer(id NodeID) (directoryID uint64, sourceIP string) {
	h.registry.mu.Lock()
	defer h.registry.mu.Unlock()
	return h.registry.directoryIDs[id], h.registry.sourceIPs[id.encoded()]
}

// RecordSourceIP stores the IP address from which an admitted peer has connected. It may wait for the disk.
func (h *Host) RecordSourceIP(id NodeID, sourceIP string) {
	if err := h.registry.updateSourceIP(id, sourceIP); err != nil { // The address is only a hint, so the node keeps running.
		h.cfg.Logger.Warn().Err(err).Str("address", sourceIP).Msg("cannot store the source address of a peer")
	}
}

// Admit implements Receiver. While the disk is full, the node rejects new peers and keeps running, because it could not start again.
func (h *Host) Admit(from NodeID, directoryID uint64) error {
	err := h.registry.admit(from, directoryID)
	if err != nil && !errors.Is(err, ErrOtherDirectory) && !isDiskFull(err) {
		h.fail(err)
	}
	return err
}

// Removed implements Receiver.
func (h *Host) Removed(id NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wasRemoved(id)
}

// Expelled implements Receiver. It ignores a rejection that may come from another cluster; see strangers.go.
func (h *Host) Expelled(by NodeID, reason error) {
	self := h.cfg.Identity
	if !h.dir.belongsTo(self.Node) {
		return // the node was invited, and is about to restart with a new id that the rejection does not concern
	}
	if !h.trustsAnyRejection() && !h.confirmRejection(by, reason) {
		return
	}
	if errors.Is(reason, ErrRemoved) {
		h.fail(errors.Join(fmt.Errorf("%w, as reported by node %v; %s", ErrRemoved, by, rejoinHint(self.Name)), h.dir.markRemoved()))
		return
	}
	if h.awaitsInvitation() {
		if !h.dropIncoming.Swap(true) {
			h.cfg.Logger.Warn().Str("remedy", shellcmd.Format("conch members replace %s", self.Name)).
				Msg("the cluster has a member of this name with a different data directory; waiting to replace it")
		}
		return
	}
	h.fail(fmt.Errorf("%w, so its votes and log are lost: node %v has recorded that this node, %v (%q), used a data directory other than the one now in %s. "+
		"Restore the original directory, or start the node with an empty directory and run: %s. "+
		"If the peers belong to another cluster, check their addresses (%w)",
		ErrOtherDirectory, by, self.Node, self.Name, h.cfg.Dir, shellcmd.Format("conch members replace %s", self.Name), reason))
}

// awaitsInvitation reports whether this node has no data and no list of initial members, and has not been invited. Its id comes from
// its name, so the members mistake it for a bootstrapped member of the same name.
func (h *Host) awaitsInvitation() bool {
	if h.dir.joined() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.startedEmpty && !h.knowsMembers()
}

// fail stops all groups and prevents new groups from starting, after an error that affects the whole node.
func (h *Host) fail(reason error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fatalErr == nil {
		h.fatalErr = reason
	}
	for _, g := range h.runningGroups() {
		g.fail(reason)
	}
}

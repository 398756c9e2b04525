package raftnode

import (
	"cmp"
	"slices"
)

// Addresses are not part of the membership. The log has the address with which a node was added, the configuration may have
// another, and nodes report their current addresses to each other. A wrong address costs only a failed connection attempt,
// because the handshake names the intended node.

// storedAddress is the name and peer address of a node, as stored in peersFile.
type storedAddress struct {
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
	// StartCount is how often the node has started; an address with a higher count is newer. It is 0 if another node reported
	// the address.
	StartCount uint32 `json:"start,omitempty"`
}

// AdvertisedAddress is the peer address that a node has advertised for itself.
type AdvertisedAddress struct {
	Node          NodeID
	Name, Address string
	Start         uint32 // how often the node has started; an address with a higher count is newer
}

// StoreAddresses durably stores newer addresses of other nodes. A node that was offline thereby learns of members that were added
// meanwhile, and connects to them.
func (h *Host) StoreAddresses(nodes []AdvertisedAddress) error {
	changed := false
	for _, n := range nodes {
		w := storedAddress{n.Name, n.Address, n.Start}
		if n.Node == h.cfg.Identity.Node || n.Start == 0 || len(n.Address) > maxAddressBytes ||
			len(n.Name) > maxNameBytes || h.Removed(n.Node) {
			continue
		}
		updated, err := h.registry.updateAddress(n.Node, w)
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

// PeerAddresses returns the addresses that other nodes have advertised, so that the caller can pass them on.
func (h *Host) PeerAddresses() []AdvertisedAddress {
	var list []AdvertisedAddress
	for _, id := range h.registry.nodesWithAddress() {
		if w := h.registry.addressOf(id); w.StartCount > 0 && !h.Removed(id) {
			list = append(list, AdvertisedAddress{id, w.Name, w.Address, w.StartCount})
		}
	}
	return list
}

// AddressOf returns the best known address of a member, or "" if no address is known.
func (h *Host) AddressOf(m Member) string {
	if list := h.candidateAddresses(m); len(list) > 0 {
		return list[0]
	}
	return ""
}

// candidateAddresses lists the addresses at which to dial a member, in order: the address that the member advertised, then those
// from the configuration, the log and other nodes.
func (h *Host) candidateAddresses(m Member) (list []string) {
	add := func(address string) {
		if address != "" && !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	reported := h.registry.addressOf(m.ID)
	if reported.StartCount > 0 {
		add(reported.Address)
	}
	for _, c := range h.cfg.Contacts {
		if c.ID == m.ID || (c.Name != "" && c.Name == cmp.Or(m.Name, reported.Name)) {
			add(c.Address)
		}
	}
	add(m.Address)
	add(reported.Address)
	return list
}

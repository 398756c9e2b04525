package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
)

// A node joins an existing group in three steps:
//
//  1. The leader sends an invitation to the node's address. The node, whose directory must be empty, stores a new node ID, the
//     minimum feature level and the members' addresses. It then restarts with the new ID.
//  2. The leader adds the node as a learner, and sends it a snapshot and the log.
//  3. When the learner has caught up, it is promoted to a voter.
//
// Each step can be repeated. The ID belongs to the directory: a node that lost its disk comes back as another member, so the
// group never relies on lost votes and acknowledgements.
//
// A CA may also sign for machines that are not nodes. So a node that requests its own invitation must have a certificate that names
// it, or that is valid for a member's host. The address in its request proves nothing. An operator's invitation needs no such proof.

// Invitation describes the node that a group wants to add.
type Invitation struct {
	Name, Address string
	// Level is the cell's feature level.
	Level int
	// Learner is set if the node remains a non-voter until an operator promotes it.
	Learner bool
}

// inviteTimeout is how long Invite retries an unreachable node, which may have been started only a moment ago.
const inviteTimeout = 5 * time.Second

// Invite tells a node to prepare to join the group, and returns the Member to add. The node must have no data. The same node can
// be invited again until it has been added.
func (h *Host) Invite(ctx context.Context, group GroupID, in Invitation) (Member, error) {
	address := in.Address
	q := probeRequest{
		Stage:  stageMember,
		Invite: &inviteRequest{Name: in.Name, Level: in.Level, Learner: in.Learner, Members: h.memberAddresses(group)},
	}
	b, err := json.Marshal(q)
	if err != nil {
		return Member{}, err
	}
	for lastResponse := time.Now(); ; {
		a, err := h.probe(ctx, group, Member{Address: address}, b)
		switch {
		case err == nil && a.Stage == stageJoining && a.RejectReason == "":
			id, err := strconv.ParseUint(a.Node, 16, 64)
			return Member{ID: NodeID(id), Name: in.Name, Address: address}, err
		case err == nil && a.Stage != stageStarting:
			return Member{}, fmt.Errorf("%w: the node at %s refused to join: %s", ErrNotInvited, address, a.RejectReason)
		case err == nil:
			lastResponse = time.Now()
		case time.Since(lastResponse) >= inviteTimeout || ctx.Err() != nil:
			return Member{}, fmt.Errorf("%w: %s must be the peer address of a running node with an empty data directory: %w",
				ErrNotInvited, address, err)
		}
		select { // the node is still starting, so retry shortly
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return Member{}, fmt.Errorf("%w: the node at %s is still starting: retry in a moment", ErrNotInvited, address)
		}
	}
}

// probe sends an encoded probeRequest to a node, and decodes the response.
func (h *Host) probe(ctx context.Context, group GroupID, to Member, question []byte) (a probeResponse, err error) {
	b, err := h.transport.Request(ctx, group, to, question)
	if err != nil {
		return a, err
	}
	if err := json.Unmarshal(b, &a); err != nil {
		return a, fmt.Errorf("raftnode: cannot decode a peer's response: %w", err)
	}
	return a, nil
}

// memberAddresses returns the members of a group with their addresses, including this node.
func (h *Host) memberAddresses(group GroupID) []storedMember {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := encodeMembers(h.members[group])
	for i, m := range h.members[group] {
		list[i].Address = h.AddressOf(m)
	}
	return list
}

// handleJoinRequest passes on a node's request to be added to a group, or returns why the node may not add itself.
func (h *Host) handleJoinRequest(g *Group, from Requester, q probeRequest) (rejectReason string) {
	var addresses []string
	for _, m := range g.Status().Members {
		if m.ID == g.self && g.cfg.Advertised != "" {
			addresses = append(addresses, g.cfg.Advertised)
		} else {
			addresses = append(addresses, h.AddressOf(m))
		}
	}
	if err := from.verify(q.Name, addresses); err != nil {
		return err.Error()
	}
	h.cfg.OnJoinRequest(g.id, q.Name, q.Address)
	return ""
}

// verifyInviter returns an error unless an invitation comes from a configured node, or from a node that its certificate names. The
// invitation decides whom this node accepts as its peers. A node without configured contacts has to trust every certificate.
func (h *Host) verifyInviter(from Requester, in *inviteRequest) error {
	if len(h.cfg.Contacts) == 0 {
		return nil
	}
	var name string
	for _, m := range decodeMembers(in.Members) {
		if m.ID == from.Node {
			name = m.Name
		}
	}
	var addresses []string
	for _, m := range h.cfg.Contacts {
		addresses = append(addresses, m.Address)
	}
	return from.verify(name, addresses)
}

// handleInvite accepts or rejects a leader's invitation to join its group.
func (h *Host) handleInvite(g *Group, from Requester, in *inviteRequest) probeResponse {
	a := probeResponse{Name: h.cfg.Identity.Name}
	switch unverified := h.verifyInviter(from, in); {
	case in.Name != a.Name:
		a.RejectReason = fmt.Sprintf("its name is %q, not %q", a.Name, in.Name)
	case g.hadData || len(g.Status().Members) > 0:
		a.RejectReason = "it already has data; a new member must start with an empty directory"
	case unverified != nil:
		a.RejectReason = fmt.Sprintf("it cannot verify the leader: %v; add the leader to its --initial-cluster", unverified)
	case in.Level > h.cfg.Level:
		a.RejectReason = fmt.Sprintf("its version supports up to feature level %d, but the cluster is at level %d: upgrade it first",
			h.cfg.Level, in.Level)
	}
	if a.RejectReason != "" {
		a.Stage = stageMember
		return a
	}
	for _, m := range decodeMembers(in.Members) {
		if _, err := h.registry.updateAddress(m.ID, storedAddress{Name: m.Name, Address: m.Address}); err != nil {
			h.fail(err)
			return probeResponse{Stage: stageStarting}
		}
	}
	id, changed, err := h.dir.assignJoinID(in.Level, in.Learner)
	if err != nil {
		h.fail(err)
		return probeResponse{Stage: stageStarting}
	}
	a.Stage, a.Node = stageJoining, id.encoded()
	if changed {
		// Delay the restart so that the response with the new ID reaches the leader. If the response is lost, the leader
		// retries.
		time.AfterFunc(50*time.Millisecond, func() { h.fail(ErrInvited) })
	}
	return a
}

// Self returns the identity of this node, with the node ID stored in the data directory.
func (h *Host) Self() Identity { return h.cfg.Identity }

// AwaitsVote reports whether this node joined as a learner that is promoted automatically once it has caught up.
func (h *Host) AwaitsVote() bool {
	h.dir.mu.Lock()
	defer h.dir.mu.Unlock()
	return h.dir.stored.Joined && !h.dir.stored.Learner
}

// Joined reports whether this node was invited to an existing group. Such a node never bootstraps.
func (h *Host) Joined() bool { return h.dir.joined() }

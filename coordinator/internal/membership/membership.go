// Package membership adds, replaces, promotes and removes the members of a cell, one change at a time.
package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/eventloop"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/raftnode"
)

// Host is the part of [raftnode.Host] that membership changes use.
type Host interface {
	LookUpNode(id raftnode.NodeID) raftnode.Member
	AddressOf(m raftnode.Member) string
	Invite(ctx context.Context, group raftnode.GroupID, in raftnode.Invitation) (raftnode.Member, error)
}

// minSilenceToReplace is how long a member must have sent no report before another node may replace it. Otherwise two nodes
// that have the same name by mistake would keep replacing each other.
const minSilenceToReplace = 10 * time.Second

// Manager executes the membership changes that package peers requests. It runs on the leader, outside the loop.
type Manager struct {
	loop *eventloop.Loop
	self raftnode.NodeID
	host Host
	// changing holds an element during a change, so that changes run one at a time.
	changing chan struct{}
	// silentTime returns the time since a member last reported; runs on the loop.
	silentTime   func(raftnode.NodeID) time.Duration
	checkRemoval func(ctx context.Context, m raftnode.Member, force bool) error // fails if other cells still need a member
}

// New returns the manager for the replica self. silentTime returns the time since a member's last report, and is called on the loop.
// checkRemoval returns an error if other cells still need a member, and is called outside the loop.
func New(loop *eventloop.Loop, self raftnode.NodeID, host Host, silentTime func(raftnode.NodeID) time.Duration,
	checkRemoval func(ctx context.Context, m raftnode.Member, force bool) error) *Manager {
	return &Manager{
		loop:         loop,
		self:         self,
		host:         host,
		changing:     make(chan struct{}, 1),
		silentTime:   silentTime,
		checkRemoval: checkRemoval,
	}
}

// Busy reports whether a membership change is in progress.
func (mgr *Manager) Busy() bool { return len(mgr.changing) > 0 }

// silentFor returns the time since a node's last report, or 0 if ctx ends first.
func (mgr *Manager) silentFor(ctx context.Context, id raftnode.NodeID) time.Duration {
	answer := make(chan time.Duration, 1)
	mgr.loop.Post(func() { answer <- mgr.silentTime(id) })
	select {
	case d := <-answer:
		return d
	case <-ctx.Done():
		return 0
	}
}

// Change adds, replaces, promotes or removes a member, and returns the affected member.
func (mgr *Manager) Change(ctx context.Context, q *api.ChangeMemberRequest, level machine.Level) (raftnode.Member, error) {
	select {
	case mgr.changing <- struct{}{}:
		defer func() { <-mgr.changing }()
	case <-ctx.Done():
		return raftnode.Member{}, raftnode.ErrChangeInProgress
	}
	name := q.GetNode()
	voter, learner := peers.Named(mgr.loop.Group.Status().Members, name)
	switch q.GetChange() {
	case api.MemberChange_ADD_MEMBER:
		if voter.ID != 0 {
			return voter, peers.RejectChange(api.Code_MEMBER_REFUSED,
				"the node is already a member, at %s; if it lost its data directory, run %s",
				voter.Address, shellcmd.Format("conch members replace %s", name))
		}
		for _, m := range mgr.loop.Group.Status().Members {
			if m.Name != name && mgr.host.AddressOf(m) == q.GetPeer() {
				return m, peers.RejectChange(api.Code_MEMBER_REFUSED, "%s is already the address of member %s", q.GetPeer(), m.Name)
			}
		}
		return mgr.addLearner(ctx, q, learner, q.GetPeer(), level)
	case api.MemberChange_REPLACE_MEMBER:
		if voter.ID == 0 && learner.ID != 0 { // a learner that hosts cells stays a learner, unless it lost its vote in a recovery
			voter, q = learner, &api.ChangeMemberRequest{
				Node: name, Peer: q.GetPeer(), Force: q.GetForce(), Learner: !mgr.regainsVote(ctx, name),
			}
		}
		if voter.ID == 0 {
			return voter, peers.RejectChange(api.Code_NOT_FOUND,
				"no member has this name; to add a new member, run %s", shellcmd.Format("conch members add %s ADDRESS", name))
		}
		if err := mgr.awaitSilence(ctx, voter, q.GetForce()); err != nil {
			return voter, err
		}
		address := q.GetPeer()
		if address == "" {
			address = mgr.host.LookUpNode(voter.ID).Address
		}
		return mgr.addLearner(ctx, q, learner, address, level)
	case api.MemberChange_PROMOTE_MEMBER:
		if learner.ID == 0 && voter.ID != 0 {
			return voter, nil // already promoted
		}
		if learner.ID == 0 {
			return learner, peers.RejectChange(api.Code_NOT_FOUND, "the node is not a member of the cluster")
		}
		return learner, mgr.promoteLocked(ctx, learner, q.GetForce())
	default:
		return mgr.remove(ctx, q, voter, learner)
	}
}

// addLearner invites the node at an address and adds it as a learner. learner is the existing learner with the same name, if
// any.
func (mgr *Manager) addLearner(
	ctx context.Context, q *api.ChangeMemberRequest, learner raftnode.Member, address string, level machine.Level,
) (raftnode.Member, error) {
	m, err := mgr.host.Invite(ctx, mgr.loop.Group.ID(), raftnode.Invitation{
		Name: q.GetNode(), Address: address, Level: int(level), Learner: q.GetLearner(),
	})
	if err != nil {
		return m, err
	}
	if learner.ID == m.ID {
		return m, nil // added by an earlier request
	}
	if learner.ID != 0 { // the learner has lost its data directory since it was added
		if err := mgr.apply(ctx, raftnode.ChangeRequest{Kind: raftnode.Remove, Member: learner}); err != nil {
			return m, err
		}
	}
	return m, mgr.apply(ctx, raftnode.ChangeRequest{Kind: raftnode.AddLearner, Member: m})
}

// awaitSilence waits until a member has been silent for long enough to be replaced. It fails as soon as the member sends a
// report.
func (mgr *Manager) awaitSilence(ctx context.Context, m raftnode.Member, force bool) error {
	for begun := time.Now(); !force; {
		silent := mgr.silentFor(ctx, m.ID)
		switch {
		case m.ID == mgr.self || silent < time.Since(begun):
			return peers.RejectChange(api.Code_MEMBER_REFUSED,
				"the node is running and has its data; only a stopped or emptied member can be replaced")
		case silent >= minSilenceToReplace:
			return nil
		}
		select {
		case <-time.After(min(minSilenceToReplace-silent, peers.MaxReportAge)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Promote makes a learner a voter, and removes the voter that the learner replaces in the same step. It does nothing while
// another change is in progress.
func (mgr *Manager) Promote(ctx context.Context, m raftnode.Member) error {
	select {
	case mgr.changing <- struct{}{}:
		defer func() { <-mgr.changing }()
	default:
		return nil // another change is in progress; the promotion is retried later
	}
	return mgr.promoteLocked(ctx, m, false)
}

func (mgr *Manager) promoteLocked(ctx context.Context, m raftnode.Member, force bool) error {
	replaced, _ := peers.Named(mgr.loop.Group.Status().Members, m.Name)
	return mgr.apply(ctx, raftnode.ChangeRequest{Kind: raftnode.Promote, Member: m, Replaces: replaced.ID, Force: force})
}

// remove removes a member. A leader that is to be removed transfers the leadership instead, because it could not report the
// completion of its own removal.
func (mgr *Manager) remove(ctx context.Context, q *api.ChangeMemberRequest, voter, learner raftnode.Member) (raftnode.Member, error) {
	m := voter
	if learner.ID != 0 { // removing the learner cancels the replacement of the voter
		m = learner
	}
	switch err := mgr.checkRemoval(ctx, m, q.GetForce()); {
	case err != nil:
		return m, err
	case m.ID == 0:
		return m, peers.RejectChange(api.Code_NOT_FOUND, "the node is not a member of the cluster")
	case m.ID == mgr.self && len(mgr.loop.Group.Status().Members) == 1:
		return m, peers.RejectChange(api.Code_MEMBER_REFUSED, "cannot remove the last member: to shut the cluster down, stop the node")
	case m.ID == mgr.self:
		if err := mgr.loop.Group.TransferLeader(ctx, 0); err != nil {
			return m, fmt.Errorf("the node is the leader, and leadership transfer failed: %w", err)
		}
		return m, raftnode.ErrNotLeader
	}
	return m, mgr.apply(ctx, raftnode.ChangeRequest{Kind: raftnode.Remove, Member: m, Force: q.GetForce()})
}

// apply has the Raft group make a change, and retries while another change is in progress.
func (mgr *Manager) apply(ctx context.Context, req raftnode.ChangeRequest) error {
	for {
		err := mgr.loop.Group.ChangeMembers(ctx, req)
		if !errors.Is(err, raftnode.ErrChangeInProgress) {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// regainsVote reports whether a learner lost its vote in a recovery. It must not be called from the loop.
func (mgr *Manager) regainsVote(ctx context.Context, name string) bool {
	result := make(chan bool, 1)
	return mgr.loop.Do(ctx, func() {
		result <- peers.RegainsVote(mgr.loop.Cell.Machine().Directory(), mgr.loop.Group.Status().Members, name)
	}) && <-result
}

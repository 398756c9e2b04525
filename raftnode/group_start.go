package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strconv"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
)

func newGroup(h *Host, cfg GroupConfig) *Group {
	cfg.Tuning = cfg.Tuning.withDefaults()
	g := &Group{
		id: cfg.ID, cell: cfg.Cell, host: h, machine: cfg.Machine, cfg: cfg,
		dir:               path.Join(h.cfg.Dir, cellsDir, cfg.Cell),
		log:               h.cfg.Logger.With().Str("cell", cfg.Cell).Logger(),
		statusPublishedAt: -1,
		wakeup:            make(chan struct{}, 1),
		timer:             time.NewTimer(time.Hour), // the first turn resets the timer
		stop:              make(chan struct{}),
		failure:           make(chan error, 1),
		ended:             make(chan struct{}),
		snapshotSlot:      make(chan struct{}, 1),
	}
	g.self = h.cfg.Identity.Node
	if cfg.Incarnation != 0 {
		g.self = ReplicaID(g.self, cfg.Incarnation)
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.inbox.signal = g.Wake
	return g
}

// prepareBootstrap creates the bootstrapper if the group must probe other nodes before its replica can start.
func (g *Group) prepareBootstrap() error {
	if g.cfg.Incarnation != 0 {
		return nil
	}
	h := g.host
	initialMembers, err := readInitialMembers(h.cfg.FS, g.dir)
	if g.hadData && err != nil {
		g.log.Warn().Err(err).Msg("cannot read the list of initial members; ignoring it because the cluster is already bootstrapped")
		return nil
	}
	if err != nil {
		return err
	}
	g.initialMembers = initialMembers
	if g.hadData || len(g.cfg.Initial) == 0 || (initialMembers == nil && len(g.cfg.Initial) == 1) {
		return nil
	}
	if err := g.cfg.Tuning.validate(); err != nil {
		return err
	}
	if members, err := newMembership(g.cfg.Initial); err != nil {
		return err
	} else if !members.isVoter(h.cfg.Identity.Node) {
		return fmt.Errorf("raftnode: this node (%v) is not an initial member of group %v", h.cfg.Identity.Node, g.id)
	}
	g.bootstrapper = newBootstrapper(g, initialMembers)
	return nil
}

// bootstrap runs the bootstrap protocol, and then opens the replica in a turn of the group. The write-ahead log is created in
// parallel.
func (g *Group) bootstrap() {
	cfg := g.replicaConfig()
	opened := make(chan struct{})
	g.workers.Go(func() {
		defer close(opened)
		var err error
		cfg.openedLog, err = openLog(cfg)
		if err != nil {
			g.fail(err) // this also stops the bootstrapper
		}
	})
	initialMembers, directories, err := g.bootstrapper.run(g.ctx)
	<-opened
	if err != nil && !errors.Is(err, ErrStopped) {
		g.fail(err)
	}
	cfg.Initial = initialMembers
	begin := func() {
		if initialMembers == nil {
			g.log.Info().Msg("joining the existing cluster")
		} else {
			g.log.Info().Str("founders", namesOf(initialMembers)).Msg("bootstrapping a new cluster")
		}
		g.initialMembers = initialMembers
		if err := g.openReplica(cfg, directories); err != nil {
			g.fail(err)
		}
	}
	if err == nil {
		err = g.inbox.put(func() error {
			g.inbox.callbacks = append(g.inbox.callbacks, begin)
			return nil
		})
	}
	if err != nil && cfg.openedLog.log != nil {
		_ = cfg.openedLog.log.Close() // the log is empty
	}
}

// replicaConfig returns the configuration of the group's replica, without the initial members.
func (g *Group) replicaConfig() ReplicaConfig {
	h := g.host
	var outbox Outbox = hostOutbox{h, g.id}
	if g.cfg.Incarnation != 0 {
		outbox = incarnationOutbox{g}
	}
	return ReplicaConfig{
		Cluster:        h.cfg.Identity.Cluster,
		Group:          g.id,
		Node:           g.self,
		First:          g.cfg.First,
		FS:             disk.Timed{FS: h.cfg.FS, Synced: g.syncTime.recordSync},
		Dir:            g.dir,
		HadData:        g.hadData,
		Machine:        g.machine,
		Outbox:         outbox,
		MembersChanged: func(m []Member, removed []NodeID) { h.membersChanged(g, m, removed) },
		RoundTrip:      g.roundTrip,
		ElectionDelay:  g.cfg.ElectionDelay,
		Tuning:         g.cfg.Tuning,
		Rand:           g.rand,
		Background:     g.runInBackground,
		Writer:         &asyncWriter{now: g.host.now, wake: g.Wake},
		Logger:         g.log,
	}
}

// openReplica starts the group's replica. directories holds the peers' directory IDs that were found during bootstrap.
func (g *Group) openReplica(cfg ReplicaConfig, directories map[NodeID]uint64) (err error) {
	if err := g.host.registry.finalize(directories); err != nil {
		return err
	}
	defer g.recoverPanic(&err)
	r, err := NewReplica(cfg)
	if err != nil {
		return err
	}
	g.replica = r
	g.publishStatus()
	g.replicaOpen.Store(true)
	return nil
}

// ServeRequest implements Receiver.
func (h *Host) ServeRequest(group GroupID, from Requester, b []byte) ([]byte, error) {
	var q probeRequest
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, fmt.Errorf("raftnode: cannot decode a peer's request: %w", err)
	}
	a := probeResponse{Stage: stageStarting, Name: h.cfg.Identity.Name}
	switch g := h.Group(group); {
	case q.Process != nil:
		a.Duplicate = h.duplicateOf(from.Node, from.Directory, *q.Process)
	case g == nil || g.cfg.Incarnation != 0:
	case q.Invite != nil:
		a = h.handleInvite(g, from, q.Invite)
	case g.replicaOpen.Load():
		a = g.membershipResponse(from.Node, from.Directory, q.Name)
		if q.WantsAddresses && a.Stage == stageMember {
			a.MemberAddresses = h.memberAddresses(g.id)
		}
		if q.Join && a.Stage == stageMember && a.SenderStatus != senderIsMember && h.cfg.OnJoinRequest != nil {
			a.RejectReason = h.handleJoinRequest(g, from, q)
		}
	default:
		a = g.bootstrapper.handleProbe(from.Node, q)
	}
	b, err := json.Marshal(a)
	if err != nil {
		return nil, fmt.Errorf("raftnode: cannot respond to node %v: %w", from.Node, err)
	}
	return b, nil
}

// membershipResponse returns the probe response of a node whose replica is running. The response says whether the sender is a
// member of the group.
func (g *Group) membershipResponse(from NodeID, directoryID uint64, name string) probeResponse {
	members := g.Status().Members
	if len(members) == 0 {
		return probeResponse{Stage: stageJoining, Name: g.host.cfg.Identity.Name}
	}
	directories := g.host.registry.encodedDirectoryIDs()
	a := probeResponse{
		Stage:           stageMember,
		Name:            g.host.cfg.Identity.Name,
		Directory:       strconv.FormatUint(g.host.cfg.Identity.Directory, 16),
		Node:            g.self.encoded(),
		PeerDirectories: directories[:min(len(directories), maxReportedDirectories)],
		InitialMembers:  encodeMembers(g.initialMembers),
		SenderStatus:    senderNotMember,
		SenderRemoved:   g.host.Removed(from),
		NoLeaderReason:  g.whyNoLeader(),
	}
	for _, m := range members {
		a.Members = append(a.Members, m.Name)
		known, met := g.host.registry.directoryIDOf(from)
		switch {
		case m.ID == from && (!met || known == directoryID):
			a.SenderStatus = senderIsMember
		case m.ID == from || (m.Name == name && a.SenderStatus != senderIsMember):
			a.SenderStatus = senderHasOtherDirectory
		}
	}
	if a.SenderStatus == senderIsMember {
		a.MemberAddresses = g.host.memberAddresses(g.id)
	}
	return a
}

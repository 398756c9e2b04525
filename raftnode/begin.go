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
		dir:       path.Join(h.cfg.Dir, cellsDir, cfg.Cell),
		log:       h.cfg.Logger.With().Str("cell", cfg.Cell).Logger(),
		published: -1,
		wakeup:    make(chan struct{}, 1),
		timer:     time.NewTimer(time.Hour), // the first turn sets it
		stop:      make(chan struct{}),
		failure:   make(chan error, 1),
		ended:     make(chan struct{}),
		receiving: make(chan struct{}, 1),
	}
	if g.self = h.cfg.Identity.Node; cfg.Stay != 0 {
		g.self = ReplicaID(g.self, cfg.Stay)
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.inbox.signal = g.Wake
	return g
}

// prepare decides whether the group has to ask other nodes before it begins.
func (g *Group) prepare() error {
	if g.cfg.Stay != 0 {
		return nil
	}
	h := g.host
	founders, err := readFounders(h.cfg.FS, g.dir)
	if g.hadData && err != nil {
		g.log.Warn().Err(err).Msg("cannot read the list of initial members; ignoring it because the cluster is already bootstrapped")
		return nil
	}
	if err != nil {
		return err
	}
	g.founders = founders
	if g.hadData || len(g.cfg.Initial) == 0 || founders == nil && len(g.cfg.Initial) == 1 {
		return nil
	}
	if err := g.cfg.Tuning.validate(); err != nil {
		return err
	}
	if members, err := newMembership(g.cfg.Initial); err != nil {
		return err
	} else if !members.voter(h.cfg.Identity.Node) {
		return fmt.Errorf("raftnode: this node (%v) is not an initial member of group %v", h.cfg.Identity.Node, g.id)
	}
	g.founding = newFounding(g, founders)
	return nil
}

// found runs the founding, and then starts the replica in a turn of the group. It creates the log meanwhile.
func (g *Group) found() {
	cfg := g.replicaConfig()
	opened := make(chan struct{})
	g.work.Go(func() {
		defer close(opened)
		var err error
		if cfg.opened, err = openLog(cfg); err != nil {
			g.fail(err) // this also ends the founding
		}
	})
	founders, directories, err := g.founding.run(g.ctx)
	<-opened
	if err != nil && !errors.Is(err, ErrStopped) {
		g.fail(err)
	}
	cfg.Initial = founders
	begin := func() {
		if founders == nil {
			g.log.Info().Msg("joining the existing cluster")
		} else {
			g.log.Info().Str("founders", namesOf(founders)).Msg("bootstrapping a new cluster")
		}
		g.founders = founders
		if err := g.open(cfg, directories); err != nil {
			g.fail(err)
		}
	}
	if err == nil {
		err = g.inbox.put(func() error { g.inbox.do = append(g.inbox.do, begin); return nil })
	}
	if err != nil && cfg.opened.log != nil {
		_ = cfg.opened.log.Close() // the log is empty
	}
}

// replicaConfig configures the replica, except for its initial members.
func (g *Group) replicaConfig() ReplicaConfig {
	h := g.host
	var outbox Outbox = hostOutbox{h, g.id}
	if g.cfg.Stay != 0 {
		outbox = stayOutbox{g}
	}
	return ReplicaConfig{
		Cluster: h.cfg.Identity.Cluster, Group: g.id, Node: g.self, First: g.cfg.First,
		FS: disk.Timed{FS: h.cfg.FS, Synced: g.syncs.synced}, Dir: g.dir, Begun: g.hadData, Machine: g.machine,
		Outbox:         outbox,
		MembersChanged: func(m []Member, removed []NodeID) { h.membersChanged(g, m, removed) },
		Tuning:         g.cfg.Tuning, Rand: g.rand, Background: g.background, Writer: &goWriter{now: g.host.now, wake: g.Wake}, Logger: g.log,
	}
}

// open starts the replica. directories has the numbers of the data directories that the founding found out.
func (g *Group) open(cfg ReplicaConfig, directories map[NodeID]uint64) (err error) {
	if err := g.host.admission.settle(directories); err != nil {
		return err
	}
	defer g.survive(&err)
	r, err := NewReplica(cfg)
	if err != nil {
		return err
	}
	g.replica = r
	g.publish()
	g.begun.Store(true)
	return nil
}

// Asked implements Receiver.
func (h *Host) Asked(group GroupID, from NodeID, directory uint64, b []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, fmt.Errorf("raftnode: cannot decode a peer's request: %w", err)
	}
	a := answer{Stage: stageStarting, Name: h.cfg.Identity.Name}
	switch g := h.Group(group); {
	case q.Process != nil:
		a.Twin = h.twinOf(from, directory, *q.Process)
	case g == nil || g.cfg.Stay != 0:
	case q.Invite != nil:
		a = h.invited(g, q.Invite)
	case g.begun.Load():
		a = g.standing(from, directory, q.Name)
		if q.Join && a.Stage == stageMember && a.Knows != knowsMember && h.cfg.AsksToJoin != nil {
			h.cfg.AsksToJoin(group, q.Name, q.Address)
		}
	default:
		a = g.founding.asked(from, q)
	}
	b, err := json.Marshal(a)
	if err != nil {
		return nil, fmt.Errorf("raftnode: cannot respond to node %v: %w", from, err)
	}
	return b, nil
}

// standing is what a node whose group has begun says to one that has no data.
func (g *Group) standing(from NodeID, directory uint64, name string) answer {
	members := g.Status().Members
	if len(members) == 0 {
		return answer{Stage: stageJoining, Name: g.host.cfg.Identity.Name}
	}
	a := answer{
		Stage: stageMember, Name: g.host.cfg.Identity.Name, Directory: strconv.FormatUint(g.host.cfg.Identity.Directory, 16),
		Founders: storedMembers(g.founders), Knows: knowsNotMember, Former: g.host.Removed(from), Trouble: g.troubles(),
	}
	for _, m := range members {
		a.Members = append(a.Members, m.Name)
		known, met := g.host.admission.directoryOf(from)
		switch {
		case m.ID == from && (!met || known == directory):
			a.Knows = knowsMember
		case m.ID == from || m.Name == name && a.Knows != knowsMember:
			a.Knows = knowsOther
		}
	}
	if a.Knows == knowsMember {
		a.Places = g.host.whereabouts(g.id)
	}
	return a
}

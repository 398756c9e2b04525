package coordinator

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/hostport"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// This file gives the deterministic packages service and peers access to goroutines, clocks, files and the log.

// serviceAdapter implements [service.Node] for the server of a cell.
type serviceAdapter struct{ s *cellServer }

// Submit implements [service.Node].
func (n serviceAdapter) Submit(items ...service.Item) { n.s.loop.Submit(items...) }

// Wake implements [service.Node].
func (n serviceAdapter) Wake() *api.Error { return n.s.loop.Wake() }

// ReadIndex implements [service.Node].
func (n serviceAdapter) ReadIndex(done func(error)) error { return n.s.loop.Group.ReadIndex(done) }

// Stopping implements [service.Node].
func (n serviceAdapter) Stopping() bool { return n.s.cfg.load.Stopping() }

// PublishRevision implements [service.Node].
func (n serviceAdapter) PublishRevision() { n.s.publishRevisions() }

// PublishPermissions implements [service.Node].
func (n serviceAdapter) PublishPermissions(t *rbac.Table) (opened uint64) {
	n.s.auth.SetTable(t)
	n.s.admission.SetTable(t)
	return n.s.streamsOpened.Load()
}

// Warnings implements [service.Node].
func (n serviceAdapter) Warnings(c service.Caller, then func([]*api.Look)) {
	if n.s.page == nil {
		then(nil)
		return
	}
	part := n.s.visiblePart(c.(*authn.Caller))
	details := n.s.auth.Allows(c.(*authn.Caller), rbac.ToAll(rbac.Cluster, rbac.Observe))
	var own []warnings.Warning
	if details && n.s.name == DefaultCell {
		own = n.s.regrowth.Warnings(n.s.cell.Machine(), n.s.cfg.initialNames, n.s.loop.Group.Status().Members)
	}
	if n.s.waitsAfterRestore.Load() {
		own = append(own, warnings.Warning{Kind: "restore", Text: n.s.restoreWaitReason()})
	}
	if n.s.auth.Allows(c.(*authn.Caller), rbac.ToAll(rbac.Identities, rbac.Observe)) {
		own = append(own, warnings.ForJobQuotas(n.s.name, n.s.cell.Machine().PermissionTable())...)
	}
	n.s.loop.Go(func(ctx context.Context) { // computing the warnings takes several turns of the loop
		list := n.s.page.Warnings(ctx, part)
		if monitor := n.s.cfg.health; monitor != nil {
			list = monitor.Warnings(ctx, n.s.name, details, list)
		}
		n.s.loop.Post(func() { then(append(list, warnings.Messages(own)...)) })
	})
}

// Panicked implements [service.Node].
func (n serviceAdapter) Panicked(p any, c *service.Call) { n.s.loop.LogPanic(p, c) }

// peersAdapter implements [peers.Node] and [peers.Background] for the server of a cell. Slow work runs outside the loop.
type peersAdapter struct{ s *cellServer }

// Facts implements [peers.Node].
func (n peersAdapter) Facts() peers.Facts {
	c := &n.s.cfg
	total, free := c.disk.Space()
	return peers.Facts{
		Others: c.host.PeerAddresses(), AwaitsVote: c.host.AwaitsVote(), Expires: c.certExpiry(), Renewal: c.certRenewal(),
		Disk: total, Free: free, PlainText: c.plainText(),
	}
}

// Memory implements [peers.Node]. It also resizes the budget for unread responses to the current memory limit.
func (n peersAdapter) Memory() (needed, unread, limit uint64) {
	u := n.s.readMemory()
	return u.Needed, uint64(n.s.cfg.load.Responses.Used()), u.Limit
}

// Losses implements [peers.Node].
func (n peersAdapter) Losses(id raftnode.NodeID) uint64 { return n.s.cfg.connectionLosses(id) }

// AddressOf implements [peers.Node].
func (n peersAdapter) AddressOf(m raftnode.Member) string { return n.s.cfg.host.AddressOf(m) }

// CheckAddress implements [peers.Node].
func (n peersAdapter) CheckAddress(addr string) error { return hostport.Check(addr, false) }

// Became implements [peers.Node].
func (n peersAdapter) Became(state peers.State) { n.s.state.Store(state) }

// Hint implements [peers.Node].
func (n peersAdapter) Hint(h *api.LeaderHint) { n.s.service.BroadcastLeader(h) }

// Changed implements [peers.Node].
func (n peersAdapter) Changed(q *api.ChangeMemberRequest, reason string) {
	o := service.MemberChangeAuditEvent(q, machine.Done)
	o.Reason = reason
	n.s.service.RecordAuditEvent(nil, nil, 0, o, func(bool, *api.Error) {})
}

// NotePlaces implements [peers.Background].
func (n peersAdapter) NotePlaces(list []raftnode.AdvertisedAddress) {
	n.s.loop.Go(func(context.Context) {
		if err := n.s.cfg.host.StoreAddresses(list); err != nil {
			n.s.log.Error().Err(err).Msg("failed to save the peer addresses")
		}
	})
}

// Collect implements [peers.Background].
func (n peersAdapter) Collect(then func()) {
	n.s.loop.Go(func(context.Context) {
		n.s.cfg.shared.gc.Collect()
		n.s.loop.Post(then)
	})
}

// A state hash reads about hashChunkBytes of the state in one turn of the loop, and pauses for hashChunkInterval between turns.
const (
	hashChunkBytes    = 64 << 10
	hashChunkInterval = 500 * time.Microsecond
)

// Hash implements [peers.Background].
func (n peersAdapter) Hash(next func(buf []byte) (piece []byte, last, ok bool), took func([sha256.Size]byte)) {
	n.s.loop.Go(func(ctx context.Context) {
		sum, buf := sha256.New(), make([]byte, 0, 2*hashChunkBytes)
		for ctx.Err() == nil {
			var piece []byte
			var last, ok bool
			if n.s.loop.Do(ctx, func() { piece, last, ok = next(buf) }) {
				if !ok {
					return
				}
				sum.Write(piece)
				if last {
					n.s.loop.Post(func() { took([sha256.Size]byte(sum.Sum(nil))) })
					return
				}
			}
			select {
			case <-ctx.Done():
			case <-time.After(hashChunkInterval):
			}
		}
	})
}

// StopDiverged implements [peers.Background].
func (n peersAdapter) StopDiverged(index uint64) {
	n.s.loop.Go(func(context.Context) { n.s.cfg.host.StopDiverged(index) })
}

// HandOver implements [peers.Background].
func (n peersAdapter) HandOver(to raftnode.NodeID, failed func(error)) {
	n.s.loop.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, peers.TransferTimeout)
		defer cancel()
		if err := n.s.loop.Group.TransferLeader(ctx, to); err != nil {
			n.s.loop.Post(func() { failed(err) })
		}
	})
}

// Change implements [peers.Background].
func (n peersAdapter) Change(q *api.ChangeMemberRequest, done func(raftnode.Member, error)) {
	level := n.s.cell.Level()
	n.s.loop.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, peers.ChangeTimeout)
		defer cancel()
		m, err := n.s.members.Change(ctx, q, level)
		n.s.loop.Post(func() { done(m, err) })
	})
}

// Promote implements [peers.Background].
func (n peersAdapter) Promote(m raftnode.Member) {
	if n.s.members.Busy() {
		return
	}
	n.s.loop.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, peers.ChangeTimeout)
		defer cancel()
		if err := n.s.members.Promote(ctx, m); err != nil && !errors.Is(err, raftnode.ErrNotCaughtUp) {
			n.s.log.Warn().Err(err).Str("member", m.Name).Msg("cannot promote the new member to voter yet")
		}
	})
}

// logAdapter lets the packages service and peers write to the node's log.
type logAdapter struct{ to *zerolog.Logger }

// Info implements [peers.Log].
func (l logAdapter) Info(message string, fields ...any) { l.to.Info().Fields(fields).Msg(message) }

// Warn implements [peers.Log].
func (l logAdapter) Warn(message string, fields ...any) { l.to.Warn().Fields(fields).Msg(message) }

// Error implements [peers.Log].
func (l logAdapter) Error(message string, fields ...any) { l.to.Error().Fields(fields).Msg(message) }

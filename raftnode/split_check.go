package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"
)

// splitCheckTimeout is how long the only member of a group waits at startup for responses from the other configured nodes. A
// probe takes four round trips with TLS.
const splitCheckTimeout = 5 * time.Second

// checkNoSeparateCluster returns an error if this node is the only member of its group and another configured node belongs to a
// group without this node. That happens when one backup is restored on several nodes, which would then grant the same locks. A
// node that is not running is skipped, because it runs the same check when it starts. Any other node that does not respond causes a
// warning.
func (g *Group) checkNoSeparateCluster() error {
	self := g.host.cfg.Identity
	members := g.Status().Members
	if g.bootstrapper != nil || g.cfg.Incarnation != 0 || len(members) != 1 || members[0].ID != self.Node {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(g.cfg.Listed), func(m Member) bool { return m.Name == self.Name })
	ctx, cancel := context.WithTimeout(g.ctx, splitCheckTimeout)
	defer cancel()
	found := make(chan string, len(others))
	for _, m := range others {
		g.workers.Go(func() { found <- g.probeSeparateCluster(ctx, m) })
	}
	for range others {
		select {
		case name := <-found:
			if name != "" {
				return fmt.Errorf("%w: %s", ErrOtherGroup, name)
			}
		case <-g.stop:
			return ErrStopped
		}
	}
	return nil
}

// probeSeparateCluster returns the name of node m if m belongs to a group that does not include this node, and otherwise "".
func (g *Group) probeSeparateCluster(ctx context.Context, m Member) string {
	b, err := json.Marshal(probeRequest{Stage: stageMember, Name: g.host.cfg.Identity.Name})
	if err != nil {
		return ""
	}
	b, err = g.host.transport.Request(ctx, g.id, Member{Address: m.Address}, b)
	if mayBeRunning(err) && g.ctx.Err() == nil {
		g.log.Warn().Err(err).Str("peer_name", m.Name).Str("address", m.Address).
			Msg("cannot check whether a configured node belongs to a separate cluster; if it was restored from a backup too, stop one of the two")
	}
	var a probeResponse
	if err != nil || json.Unmarshal(b, &a) != nil || a.Name != m.Name || a.Stage != stageMember || a.SenderStatus == senderIsMember {
		return ""
	}
	return a.Name
}

// mayBeRunning reports whether err is the failure of a probe that leaves open whether a node runs at the address. A refused
// connection, or a host name that does not exist, shows that none does.
func mayBeRunning(err error) bool {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return false
	}
	return err != nil && !errors.Is(err, syscall.ECONNREFUSED)
}

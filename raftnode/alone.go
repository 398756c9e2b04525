package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// alonePatience is how long a node that is the only member of its group waits for the answers of other nodes.
const alonePatience = time.Second

// checkAlone returns an error if this node is the only member of its group, and another node of its configured list is a
// member of a group without it. That happens when one backup is restored on several nodes: each would grant the same
// locks. A node that does not answer is not waited for, since it asks this one when it starts.
func (g *Group) checkAlone() error {
	self := g.host.cfg.Identity
	members := g.Status().Members
	if g.founding != nil || g.cfg.Stay != 0 || len(members) != 1 || members[0].ID != self.Node {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(g.cfg.Listed), func(m Member) bool { return m.Name == self.Name })
	ctx, cancel := context.WithTimeout(g.ctx, alonePatience)
	defer cancel()
	found := make(chan string, len(others))
	for _, m := range others {
		g.work.Go(func() { found <- g.memberElsewhere(ctx, m) })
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

// memberElsewhere returns the name of a node if it is a member of a group that this node does not belong to.
func (g *Group) memberElsewhere(ctx context.Context, m Member) string {
	b, err := json.Marshal(question{Stage: stageMember, Name: g.host.cfg.Identity.Name})
	if err != nil {
		return ""
	}
	b, err = g.host.transport.Ask(ctx, g.id, Member{Address: m.Address}, b)
	var a answer
	if err != nil || json.Unmarshal(b, &a) != nil || a.Name != m.Name || a.Stage != stageMember || a.Knows == knowsMember {
		return ""
	}
	return a.Name
}

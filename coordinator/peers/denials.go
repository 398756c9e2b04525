package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// A node that has lasting denials sends them to the other nodes every denialInterval, so that each node gives the same warnings.
const (
	denialInterval = time.Second
	maxDenialAge   = 3 * denialInterval
)

// denialExchange holds the lasting denials of all nodes.
type denialExchange struct {
	*clusterView
	checkedAt time.Duration
	byNode    map[raftnode.NodeID]denialReport
}

type denialReport struct {
	list []denials.Denial
	at   time.Duration
}

// Denials returns the lasting denials of all nodes.
func (p *Peers) Denials() (all []denials.Denial) {
	for _, id := range slices.Sorted(maps.Keys(p.denied.byNode)) {
		all = append(all, p.denied.byNode[id].list...)
	}
	return denials.Merge(all)
}

func (x *denialExchange) tick(now time.Duration) {
	if x.cfg.Denials == nil || now-x.checkedAt < denialInterval {
		return
	}
	own := x.cfg.Denials()
	x.checkedAt, x.byNode[x.self] = now, denialReport{own, now}
	maps.DeleteFunc(x.byNode, func(_ raftnode.NodeID, r denialReport) bool { return now-r.at > maxDenialAge })
	if len(own) == 0 {
		return
	}
	b := record.AppendUint([]byte{messageDenials}, uint64(len(own)))
	for _, d := range own {
		b = record.AppendString(record.AppendString(b, d.Identity), d.Host)
		b = record.AppendUint(record.AppendString(append(b, byte(d.Kind)), d.Name), uint64(d.Since))
	}
	for _, d := range own { // Version 1.8 neither sends nor reads this part.
		b = record.AppendUint(b, uint64(d.EndsAfter.Milliseconds()))
	}
	for _, m := range x.group.Status().Members {
		if m.ID != x.self {
			x.group.Send(m.ID, b)
		}
	}
}

func (x *denialExchange) handleMessage(from raftnode.NodeID, r *record.Reader) {
	var list []denials.Denial
	for range min(r.Count(), denials.MaxReported) {
		list = append(list, denials.Denial{
			Identity: r.String(), Host: r.String(), Kind: rbac.Kind(r.Byte()), Name: r.String(), Since: int64(r.Uint()),
		})
	}
	for i := 0; i < len(list) && r.Len() > 0; i++ {
		list[i].EndsAfter = time.Duration(r.Uint()) * time.Millisecond
	}
	if _, isKnown := x.reports[from]; isKnown && r.Err() == nil {
		x.byNode[from] = denialReport{list, x.now()}
	}
}

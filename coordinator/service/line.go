package service

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// tenantStay is how long a tenant's short requests are handled before the next tenant's.
const tenantStay = 500 * time.Microsecond

// line is the work that waits while there is more than the loop does in one turn. Tenants share the loop by time, in turns.
// Of the long answers to one tenant, which take several steps, one at a time is made: the others need no memory yet.
type line struct {
	*loop
	own   []Item // of the node, and keep-alives: they come first
	of    map[string]*queue
	turns []*queue // those that have work, in their order

	making *Call // whose long answer a step is made of; nil: none
}

// queue is the work for a tenant.
type queue struct {
	tenant      string
	short, long []Item
}

func (n *line) empty() bool { return len(n.own)+len(n.turns) == 0 }

// add puts work at the end. Only the long answer that is being made stays the first.
func (n *line) add(it Item) {
	if it.Call == nil || isKeepAlive(it.Call) {
		n.own = append(n.own, it)
		return
	}
	tenant := it.Call.Tenant()
	q := n.of[tenant]
	if q == nil {
		q = &queue{tenant: tenant}
		n.of[tenant] = q
		n.turns = append(n.turns, q)
	}
	switch {
	case it.Long && it.Call == n.making:
		q.long = slices.Insert(q.long, 0, it)
	case it.Long:
		q.long = append(q.long, it)
	default:
		q.short = append(q.short, it)
	}
}

func isKeepAlive(c *Call) bool {
	_, ok := c.request.(*api.KeepAliveRequest)
	return ok
}

// work does what is waiting, for the time of a turn.
func (n *line) work() {
	own := n.own
	n.own = nil
	for i := range own {
		n.handle(&own[i])
	}
	for began := n.now(); len(n.turns) > 0; {
		q := n.turns[0]
		n.turns = n.turns[1:]
		n.serve(q)
		if len(q.short)+len(q.long) == 0 {
			delete(n.of, q.tenant)
		} else {
			n.turns = append(n.turns, q)
		}
		if n.now()-began >= n.cfg.CrowdedStay {
			return
		}
	}
}

// serve does the short work of a tenant for a while, and a step of a long answer.
func (n *line) serve(q *queue) {
	began := n.now()
	for i := 0; len(q.short) > 0 && (i%16 != 15 || n.now()-began < tenantStay); i++ {
		it := q.short[0]
		q.short[0] = Item{}
		q.short = q.short[1:]
		n.handle(&it)
	}
	if len(q.long) > 0 {
		it := q.long[0]
		q.long[0] = Item{}
		q.long = q.long[1:]
		n.making = it.Call
		n.handle(&it)
		n.making = nil
	}
}

// refuse refuses all that waits.
func (n *line) refuse(e *api.Error) {
	for _, q := range n.turns {
		Refuse(q.short, e)
		Refuse(q.long, e)
	}
	n.own, n.turns, n.of = nil, nil, map[string]*queue{}
}

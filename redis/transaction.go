package redis

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/redis/resp"
)

// maxQueued is how many commands a transaction has at most. Their words have resp.MaxBytes together.
const maxQueued = 256

// transaction has the commands between MULTI and EXEC.
type transaction struct {
	queued [][]string
	bytes  int
	broken bool // a command was refused
}

func (t *transaction) add(row command, words []string) resp.Reply {
	for _, w := range words {
		t.bytes += len(w) + 16
	}
	switch {
	case row.onConnection != nil:
		t.broken = true
		return resp.Errorf("the command '%s' is not allowed inside a transaction", words[0])
	case len(t.queued) == maxQueued || t.bytes > resp.MaxBytes:
		t.broken = true
		return resp.Errorf("transaction too large: the limit is %d commands and %d bytes in total", maxQueued, resp.MaxBytes)
	}
	t.queued = append(t.queued, words)
	return resp.Status("QUEUED")
}

func (c *connection) multi(context.Context, []string) (resp.Reply, *api.Error) {
	if c.transaction != nil {
		return resp.Errorf("MULTI calls can not be nested"), nil
	}
	c.transaction = &transaction{}
	return resp.OK, nil
}

func (c *connection) abandon(context.Context, []string) (resp.Reply, *api.Error) {
	if c.transaction == nil {
		return resp.Errorf("DISCARD without MULTI"), nil
	}
	c.transaction, c.watched = nil, nil
	return resp.OK, nil
}

func (c *connection) exec(ctx context.Context, _ []string) (resp.Reply, *api.Error) {
	t, watched := c.transaction, c.watched
	if t == nil {
		return resp.Errorf("EXEC without MULTI"), nil
	}
	if c.transaction, c.watched = nil, nil; t.broken {
		return resp.Error("EXECABORT Transaction discarded because of previous errors."), nil
	}
	var steps []func(*view) resp.Reply
	for _, words := range t.queued {
		row, _ := c.front.commands.find(words) // it was found when it was queued
		steps = append(steps, c.work(ctx, row, words[1:]))
	}
	work := func(v *view) resp.Reply {
		changed := false
		for key, revision := range watched {
			changed = v.entry(key).was.revision != revision || changed
		}
		if changed && !v.missed {
			return resp.Array(nil)
		}
		replies, size := resp.Array{}, 0
		for i := 0; i < len(steps) && v.failed == nil; i++ {
			replies = append(replies, steps[i](v))
			size += resp.Size(replies[i])
			v.limitReply(size)
		}
		return replies
	}
	return c.apply(ctx, work)
}

// watch notes the revisions of keys, which EXEC compares.
func (c *connection) watch(ctx context.Context, names []string) (resp.Reply, *api.Error) {
	if c.transaction != nil {
		return resp.Errorf("WATCH inside MULTI is not allowed"), nil
	}
	var seen []*entry
	reply, e := c.apply(ctx, func(v *view) resp.Reply {
		for key := range c.watched { // they count towards the bound on keys
			v.entry(key)
		}
		exists(v, names)
		seen = v.entries
		return resp.OK
	})
	if e != nil {
		return nil, e
	}
	if c.watched == nil {
		c.watched = map[string]uint64{}
	}
	for _, x := range seen {
		if _, already := c.watched[x.key]; !already {
			c.watched[x.key] = x.was.revision
		}
	}
	return reply, nil
}

func (c *connection) unwatch(context.Context, []string) (resp.Reply, *api.Error) {
	c.watched = nil
	return resp.OK, nil
}

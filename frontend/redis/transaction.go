package redis

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

// maxTransactionCommands limits the commands in a MULTI transaction. Their total size is limited to resp.MaxBytes.
const maxTransactionCommands = 256

// transaction holds the commands that are queued between MULTI and EXEC.
type transaction struct {
	queued  [][]string
	bytes   int
	aborted bool // a queued command was rejected, so EXEC must fail
}

func (t *transaction) enqueue(spec commandSpec, words []string) resp.Reply {
	for _, w := range words {
		t.bytes += len(w) + 16
	}
	switch {
	case spec.onKeys == nil && spec.onScript == nil:
		t.aborted = true
		return resp.Errorf("the command '%s' is not allowed inside a transaction", words[0])
	case len(t.queued) == maxTransactionCommands || t.bytes > resp.MaxBytes:
		t.aborted = true
		return resp.Errorf("transaction too large: the limit is %d commands and %d bytes in total", maxTransactionCommands, resp.MaxBytes)
	}
	t.queued = append(t.queued, words)
	return resp.Status("QUEUED")
}

func (c *connection) cmdMulti() pipelinedCommand {
	if c.transaction != nil {
		return pipelinedCommand{reply: resp.Errorf("MULTI calls can not be nested")}
	}
	c.transaction = &transaction{}
	return pipelinedCommand{reply: resp.OK}
}

func (c *connection) cmdDiscard() pipelinedCommand {
	if c.transaction == nil {
		return pipelinedCommand{reply: resp.Errorf("DISCARD without MULTI")}
	}
	c.transaction, c.watchedRevisions = nil, nil
	return pipelinedCommand{reply: resp.OK}
}

func (c *connection) cmdExec() pipelinedCommand {
	t, watched := c.transaction, c.watchedRevisions
	if t == nil {
		return pipelinedCommand{reply: resp.Errorf("EXEC without MULTI")}
	}
	c.transaction, c.watchedRevisions = nil, nil
	if t.aborted {
		return pipelinedCommand{reply: resp.Error("EXECABORT Transaction discarded because of previous errors.")}
	}
	var queued []commandFunc
	for _, words := range t.queued {
		spec, _ := c.server.commands.lookup(words) // the lookup succeeded when the command was queued
		queued = append(queued, c.bindCommand(spec, words[1:]))
	}
	return pipelinedCommand{run: func(ctx context.Context, v *view) resp.Reply {
		changed := false
		for key, revision := range watched {
			e := v.entryForKey(key)
			// written means that an earlier command in this batch changed the key.
			changed = changed || e.stored.revision != revision || e.written
		}
		if changed && !v.needsRead {
			return resp.Array(nil)
		}
		replies, size := resp.Array{}, 0
		for i := 0; i < len(queued) && v.limitErr == nil; i++ {
			replies = append(replies, queued[i](ctx, v))
			size += resp.Size(replies[i])
			v.checkReplySize(size)
		}
		return replies
	}}
}

// cmdWatch implements WATCH. It records the current revisions of keys, which EXEC compares.
func (c *connection) cmdWatch(ctx context.Context, names []string) (resp.Reply, *api.Error) {
	if c.transaction != nil {
		return resp.Errorf("WATCH inside MULTI is not allowed"), nil
	}
	var seen []*keyEntry
	_, e := c.applyBatch(ctx, []pipelinedCommand{{run: func(_ context.Context, v *view) resp.Reply {
		for key := range c.watchedRevisions { // keys that are already watched count towards the key limit
			v.entryForKey(key)
		}
		cmdExists(v, names)
		seen = v.entries
		return nil
	}}})
	if e != nil {
		return nil, e
	}
	if c.watchedRevisions == nil {
		c.watchedRevisions = map[string]uint64{}
	}
	for _, x := range seen {
		if _, already := c.watchedRevisions[x.key]; !already {
			c.watchedRevisions[x.key] = x.stored.revision
		}
	}
	return resp.OK, nil
}

func (c *connection) cmdUnwatch() pipelinedCommand {
	c.watchedRevisions = nil
	return pipelinedCommand{reply: resp.OK}
}

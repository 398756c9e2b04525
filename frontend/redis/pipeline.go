package redis

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// The commands that have arrived on a connection form its pipeline. They run in batches: the commands of a batch run in
// their order on one view, and share one read and one commit.

const (
	// maxPipeline is how many commands a connection reads before it runs them.
	maxPipeline = 1024
	// maxBatchTime is how long the commands of a batch may compute before the batch ends. Only scripts take that long.
	maxBatchTime = 50 * time.Millisecond
)

// commandFunc runs a command on a view. It may be called several times, and only the last call takes effect.
type commandFunc func(ctx context.Context, v *view) resp.Reply

// pipelinedCommand is a command that has been read and is waiting in a connection's pipeline.
type pipelinedCommand struct {
	run   commandFunc // nil if the command accesses no keys
	reply resp.Reply  // the reply to send if run is nil
}

// runPipeline runs all commands in the pipeline and sends their replies, unless the connection closes first. Each batch is at
// most twice as long as the previous one, so little work is wasted while commands conflict or are rejected.
func (c *connection) runPipeline() {
	steps := c.pipeline
	c.pipeline = nil
	for size := len(steps); len(steps) > 0 && !c.closing && c.awaitReplySpace(); {
		replied, applied := c.runBatch(steps[:min(size, len(steps))])
		steps, size = steps[replied:], 1
		if applied {
			size = 2 * replied
		}
		if c.flush() != nil || c.server.lifecycle.Stopping().Err() != nil {
			c.closing = true
		}
	}
}

// runBatch runs a prefix of the commands, and returns how many of them it has replied to.
func (c *connection) runBatch(steps []pipelinedCommand) (replied int, applied bool) {
	ctx, cancel := c.commandContext()
	defer cancel()
	replies, e := c.applyBatch(ctx, steps)
	switch {
	case e == nil:
		for _, reply := range replies {
			c.sendReply(reply)
		}
		return len(replies), true
	case c.failedByShutdown(e):
		c.closing = true
		return 0, false
	case !e.GetDefinite():
		steps = steps[:len(replies)]
	case len(steps) > 1 && !isUnavailable(e):
		return 0, false // the error may concern only one command, such as a missing permission
	default: // the error goes to the first command that needs the cell
		steps = steps[:1+slices.IndexFunc(steps, func(s pipelinedCommand) bool { return s.run != nil })]
	}
	failure := c.errorReply(ctx, e)
	for _, s := range steps {
		if s.run != nil {
			s.reply = failure
		}
		c.sendReply(s.reply)
	}
	return len(steps), false
}

// runCommands runs commands in order, and returns their replies. It stops early when the batch has become too large or too slow.
// A command that exceeds a limit gets no reply, and the view must then be discarded.
func (v *view) runCommands(ctx context.Context, steps []pipelinedCommand) (replies []resp.Reply) {
	began, size, missed := time.Now(), 0, false
	for _, s := range steps {
		if s.run != nil {
			v.needsRead = false // reset for each command, so that one pass collects the missing data of all commands
			s.reply = s.run(ctx, v)
			missed = missed || v.needsRead
		}
		if v.limitErr != nil {
			break
		}
		replies, size = append(replies, s.reply), size+resp.Size(s.reply)
		if size > maxReplyBytes || time.Since(began) > maxBatchTime {
			break
		}
	}
	v.needsRead = missed
	return replies
}

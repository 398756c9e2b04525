package redis

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"runtime/debug"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

const (
	commandTimeout      = 10 * time.Second // time limit for executing a command
	commandReadTimeout  = 30 * time.Second // time limit from the first to the last byte of a command
	maxReplyBufferBytes = 16 << 10         // a larger reply buffer is flushed
	// pipelineBufferBytes is the size of the read buffer once a client has filled the default buffer with pipelined commands.
	pipelineBufferBytes = 32 << 10
)

// connection is one client connection. A single goroutine executes its commands in order.
type connection struct {
	server *server
	conn   *clientport.Conn
	id     int64
	client frontend.Client
	clientState
	reader          *bufio.Reader
	readBufferFull  bool               // the last read from the socket filled the read buffer
	pipeline        []pipelinedCommand // commands that were read and have no reply yet; at most maxPipeline
	replyBuffer     []byte
	replies         *replyQueue
	closing         bool           // the connection closes after the current reply
	overflowed      bool           // the connection closes because the client does not read its replies
	closingSessions sync.WaitGroup // background goroutines that close unused sessions
	// unusableSession is the last session that was rejected as the source of a transaction's sequence number.
	unusableSession uint64
}

// clientState holds the per-connection settings that commands change and RESET clears.
type clientState struct {
	protocol         int
	database         int
	name             string
	login            *credentials      // nil until the client has sent AUTH
	transaction      *transaction      // nil outside MULTI
	watchedRevisions map[string]uint64 // revisions of the keys passed to WATCH, by their keys in the cell
}

// setCredential sets the credential for all further requests of the connection. An empty string removes the credential.
func (c *connection) setCredential(ctx context.Context, credential string) {
	c.client.Who.Credential = credential
	c.client.Who = c.client.Local.Identify(ctx, c.client.Who)
}

// Read reads from the socket. It first flushes buffered replies, because the client may be waiting for them before it sends
// more.
func (c *connection) Read(p []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	n, err := c.conn.Read(p)
	c.readBufferFull = n == len(p)
	if n > 0 && !c.replies.isEmpty() && c.server.lifecycle.Stopping().Err() == nil {
		// The client is still writing its pipeline, so a blocked write must not time out. If this call fails, so does that write.
		_ = c.conn.SetWriteDeadline(time.Now().Add(commandTimeout))
	}
	return n, err
}

// flush passes the buffered replies to the reply queue.
func (c *connection) flush() error {
	replies := c.replyBuffer
	c.replyBuffer = nil
	return c.replies.add(replies)
}

// awaitReplySpace reports whether the next command may run. If the client does not read its replies, that command gets an error and
// the connection closes.
func (c *connection) awaitReplySpace() bool {
	if c.replies.awaitSpace() {
		return true
	}
	c.sendReply(resp.Errorf("too many unread replies, so this command and all later ones were not executed: use shorter pipelines"))
	c.closing, c.overflowed = true, true
	return false
}

// discardInput lets a client finish writing its pipeline, so that it begins to read. It returns when the connection closes.
func (c *connection) discardInput() {
	buffer := make([]byte, maxReplyBufferBytes)
	for {
		if _, err := c.conn.Read(buffer); err != nil {
			return
		}
		c.conn.MessageDone()
	}
}

// serve reads all commands that have arrived, runs them, and repeats that until the connection ends.
func (c *connection) serve() {
	defer func() {
		if p := recover(); p != nil { // a panic closes only this connection
			c.client.Local.Log().Error().Interface("panic", p).Str("stack", string(debug.Stack())).
				Msg("panic while serving a Redis command")
			c.sendReply(resp.Errorf("internal server error, see the node's log"))
		}
		_ = c.flush() // an error means that the client has disconnected
		if c.overflowed {
			go c.discardInput()
		}
		c.replies.wait()
	}()
	c.reader = bufio.NewReader(c)
	for !c.closing {
		complete := false // the client listener counts the queued commands of a MULTI transaction as one unfinished message
		for more := true; more; more = !c.closing && len(c.pipeline) < maxPipeline && resp.Buffered(c.reader) {
			c.readAndDispatch()
			complete = complete || c.transaction == nil
		}
		if len(c.pipeline) > 1 && c.readBufferFull {
			c.growReadBuffer()
		}
		c.runPipeline()
		if complete {
			c.conn.MessageDone()
			c.conn.RequestDone()
		}
	}
}

// readAndDispatch reads one command and dispatches it.
func (c *connection) readAndDispatch() {
	switch words, err := c.readCommand(); {
	case err == nil:
		c.dispatch(words)
	case errors.Is(err, resp.ErrTooLarge):
		c.pipeline = append(c.pipeline, pipelinedCommand{reply: c.rejectCommand(resp.Errorf("%v", err))})
	case errors.Is(err, resp.ErrProtocol):
		c.runPipeline()
		if !c.closing {
			c.sendReply(resp.Errorf("%v", err))
		}
		c.closing = true
	default:
		c.closing = true
	}
}

// growReadBuffer replaces the read buffer by a larger one, so that more commands share a commit.
func (c *connection) growReadBuffer() {
	if c.reader.Size() < pipelineBufferBytes {
		unread, _ := c.reader.Peek(c.reader.Buffered()) // peeking at buffered bytes cannot fail
		c.reader = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(unread), c), pipelineBufferBytes)
	}
}

// sendReply appends a reply to the reply buffer.
func (c *connection) sendReply(reply resp.Reply) {
	c.replyBuffer = resp.Append(c.replyBuffer, reply, c.protocol)
	if len(c.replyBuffer) > maxReplyBufferBytes && c.flush() != nil {
		c.closing = true
	}
}

// readCommand reads the next command. It waits indefinitely for the first byte, and up to commandReadTimeout for the rest.
func (c *connection) readCommand() ([]string, error) {
	if err := c.setReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	if _, err := c.reader.Peek(1); err != nil {
		return nil, err
	}
	if err := c.setReadDeadline(time.Now().Add(commandReadTimeout)); err != nil {
		return nil, err
	}
	return resp.Read(c.reader)
}

// setReadDeadline sets the read deadline, and returns an error if the node is shutting down. The check comes second, because the
// new deadline may have overwritten the one that shutdown sets.
func (c *connection) setReadDeadline(t time.Time) error {
	return errors.Join(c.conn.SetReadDeadline(t), c.server.lifecycle.Stopping().Err())
}

// rejectCommand returns the error reply for an invalid command, and aborts the current MULTI transaction if there is one.
func (c *connection) rejectCommand(reply resp.Reply) resp.Reply {
	if c.transaction != nil {
		c.transaction.aborted = true
	}
	return reply
}

// dispatch adds a command to the pipeline. A command that changes the connection runs at once, after the pipeline.
func (c *connection) dispatch(words []string) {
	var s pipelinedCommand
	switch spec, errReply := c.server.commands.lookup(words); {
	case errReply != nil:
		s.reply = c.rejectCommand(errReply)
	case c.transaction != nil && !spec.bypassesMulti:
		s.reply = c.transaction.enqueue(spec, words)
	case spec.onTransaction != nil:
		s = spec.onTransaction(c)
	case spec.onConnection == nil:
		s.run = c.bindCommand(spec, words[1:])
	default:
		c.runPipeline()
		if !c.closing && c.awaitReplySpace() {
			c.runOnConnection(spec, words[1:])
		}
		return
	}
	c.pipeline = append(c.pipeline, s)
}

func (c *connection) runOnConnection(spec commandSpec, args []string) {
	ctx, cancel := c.commandContext()
	defer cancel()
	reply, e := spec.onConnection(c, ctx, args)
	switch {
	case e == nil:
		c.sendReply(reply)
	case c.failedByShutdown(e):
		c.closing = true
	default:
		c.sendReply(c.errorReply(ctx, e))
	}
}

// commandContext returns the context for one command or batch, and marks the connection as active.
func (c *connection) commandContext() (context.Context, context.CancelFunc) {
	c.conn.RecordRequest(time.Now())
	return context.WithTimeout(c.server.lifecycle.Aborted(), commandTimeout)
}

// bindCommand returns a function that runs a key or script command with the given arguments.
func (c *connection) bindCommand(spec commandSpec, args []string) commandFunc {
	if spec.onScript != nil {
		return func(ctx context.Context, v *view) resp.Reply { return spec.onScript(c.server, ctx, v, args) }
	}
	return func(_ context.Context, v *view) resp.Reply { return spec.onKeys(v, args) }
}

// isUnavailable reports whether an error means that this node cannot serve any command.
func isUnavailable(e *api.Error) bool {
	code := e.GetCode()
	return code == api.Code_NO_LEADER || code == api.Code_UNAVAILABLE || code == api.Code_UNKNOWN_OUTCOME
}

// failedByShutdown reports whether a command failed because the node is stopping. Like Redis, the node then closes the
// connection without a reply: clients reconnect and retry, whereas an error reply would reach the application.
func (c *connection) failedByShutdown(e *api.Error) bool {
	return c.server.lifecycle.Stopping().Err() != nil && isUnavailable(e)
}

// errorReply converts an error from the cell to a reply with a prefix that Redis clients know. Clients retry after TRYAGAIN and
// MASTERDOWN, so these are used only for commands that were not applied. A node that cannot serve also closes the connection,
// because only then do clients try another node.
func (c *connection) errorReply(ctx context.Context, e *api.Error) resp.Reply {
	kind := "ERR"
	if isUnavailable(e) {
		kind, c.closing = "MASTERDOWN", true
	}
	switch e.GetCode() {
	case api.Code_OVERLOADED:
		kind = "TRYAGAIN"
	case api.Code_NO_SPACE:
		kind = "OOM"
	case api.Code_UNAUTHENTICATED:
		kind = "NOAUTH"
	case api.Code_PERMISSION_DENIED:
		kind = "NOPERM"
		if c.client.Local.RejectedAnonymous(ctx, c.client.Who, e) {
			kind = "NOAUTH Authentication required:"
		}
	}
	if !e.GetDefinite() {
		return resp.Errorf("the command may or may not have been applied: %s", e.GetMessage())
	}
	return resp.Error(kind + " " + e.GetMessage())
}

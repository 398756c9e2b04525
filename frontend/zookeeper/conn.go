package zookeeper

import (
	"bufio"
	"context"
	"errors"
	"io"
	"runtime/debug"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	// handshakeTimeout is how long a new client may take to send its first message.
	handshakeTimeout = 10 * time.Second
	// flushBytes is how much output is buffered for a client before it is written.
	flushBytes = 64 << 10
)

var errSessionClosed = errors.New("the client has closed its session")

// conn is one client connection. A single goroutine owns all its fields; only cancel may be called from other goroutines.
type conn struct {
	cellClient
	ctx     context.Context
	cancel  context.CancelCauseFunc
	netConn *clientport.Conn

	stream  *coordinator.LocalStream // carries the session's keep-alives
	session session
	digests []string // digest IDs from the client's addauth requests
	watches *connWatches

	lastReservation uint64         // the revision of the reservation that the connection released last
	pendingReleases sync.WaitGroup // background goroutines that release reservations

	out                 responseEncoder
	hasBufferedResponse bool   // out contains a response, from which the client will infer that its session is alive
	zxid                uint64 // the client has all events up to this revision
}

// serveConn serves a client connection until it closes.
func (d *server) serveConn(wire *clientport.Conn) {
	ctx, end := context.WithCancelCause(d.lifecycle.Aborted())
	defer end(nil)
	context.AfterFunc(ctx, func() { _ = wire.Close() }) // unblocks a pending read or write
	defer func() {
		if p := recover(); p != nil {
			d.local.Log().Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("panic while serving a ZooKeeper client")
		}
	}()
	c := &conn{ctx: ctx, cancel: end, netConn: wire}
	c.cellClient = cellClient{server: d, caller: c.identifyCaller(d, ""), onRetryWait: c.touchSession}
	err := c.run(&requestReader{netConn: wire, stopping: d.lifecycle.Stopping(), buffered: bufio.NewReaderSize(wire, readBufferBytes)})
	if errors.As(err, &messageTooLargeError{}) || errors.As(err, new(limitError)) {
		c.warn(err, "disconnected a ZooKeeper client")
	} else if err != nil && !errors.Is(err, io.EOF) {
		d.local.Log().Debug().Err(err).Stringer("client", wire.RemoteAddr()).Msg("ZooKeeper client connection closed")
	}
}

// identifyCaller returns the caller that this connection is when it presents the given credential.
func (c *conn) identifyCaller(d *server, credential string) coordinator.Caller {
	return d.local.Identify(c.ctx, coordinator.Caller{Address: c.netConn.RemoteAddr(), Conn: c.netConn, Credential: credential})
}

// warn logs an error that the ZooKeeper protocol cannot report to the client.
func (c *conn) warn(reason error, message string) {
	c.log.Warn().Err(reason).Stringer("client", c.netConn.RemoteAddr()).Msg(message)
}

func (c *conn) run(t *requestReader) error {
	if err := t.setReadTimeout(handshakeTimeout); err != nil {
		return err
	}
	first, err := t.buffered.Peek(4)
	if err != nil {
		return err
	}
	if first[0] != 0 {
		_, err = io.WriteString(c.netConn, c.runFourLetterCommand(c.ctx, string(first)))
		return err
	}
	message, err := t.readMessage(maxConnectBytes)
	if err != nil {
		return err
	}
	h, err := parseConnectRequest(message)
	if err != nil {
		return err
	}
	if c.leaderWatcher.IsLost() {
		return errNoLeader
	}
	// Clients try another node only when their connection is closed.
	defer context.AfterFunc(c.leaderWatcher.Lost(), func() { c.cancel(errNoLeader) })()
	c.addConn(c)
	defer c.removeConn(c)
	c.stream, c.watches = c.local.Stream(c.caller), newWatches(c)
	defer func() { c.stream.Close() }()
	defer c.watches.close()
	defer c.pendingReleases.Wait()
	if err := c.handleConnect(h); err != nil {
		return err
	}

	batches, readerDone := make(chan requestBatch, maxQueuedBatches), make(chan error, 1)
	go func(timeout time.Duration) {
		reason := t.run(c.ctx, 2*timeout, batches)
		close(batches)
		// Requests that arrived before the client disconnected are still served, but only briefly, because serving them keeps
		// the session alive.
		if sleep.For(c.ctx, timeout/3) {
			c.cancel(reason)
		}
		readerDone <- reason
	}(c.session.timeout)
	err = c.serveLoop(batches)
	c.cancel(err)
	if reason := <-readerDone; err == nil {
		return reason
	}
	return err
}

// serveLoop serves requests and sends watch events, until the reader stops or an error occurs.
func (c *conn) serveLoop(batches <-chan requestBatch) error {
	tick := time.NewTicker(c.session.timeout / 6)
	defer tick.Stop()
	for {
		var err error
		select {
		case p, more := <-batches:
			if !more {
				return nil
			}
			err = c.serveBatches(p, batches)
		case <-c.stream.Ready():
			err = c.drainStream()
		case <-c.watches.ready():
		case <-tick.C:
			c.resendKeepAlive()
			err = c.watches.checkConfig()
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
		if err == nil {
			err = c.watches.deliverAll()
		}
		if failed := c.flush(); err != nil || failed != nil {
			return errors.Join(err, failed)
		}
	}
}

// serveBatches serves a request batch together with the batches that are queued behind it.
func (c *conn) serveBatches(p requestBatch, more <-chan requestBatch) error {
	list := p.requests
	for n := len(more); n > 0 && p.served == nil; n-- {
		p = <-more
		list = append(list, p.requests...)
	}
	if p.served != nil {
		defer close(p.served)
	}
	began := c.stats.recordReceived(list)
	defer c.stats.recordServed(len(list), began)
	for len(list) > 0 {
		c.touchSession()
		n, err := c.serveNext(list)
		if err == nil && len(c.out.Buffer) >= flushBytes {
			err = c.flush()
		}
		if err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// serveNext serves one or more requests from the start of list, and returns how many it served.
func (c *conn) serveNext(list []*request) (n int, err error) {
	q := list[0]
	if q.op != opAuth && c.session.resumed {
		if err := c.bindSession(); err != nil {
			return 1, c.respondWithError(q, err)
		}
	}
	switch {
	case q.parseErr != nil:
		c.warn(q.parseErr, "cannot parse a ZooKeeper request")
		err = tree.MarshallingError
		if errors.Is(q.parseErr, errMultiTooLarge) {
			err = tree.BadArguments
		}
	case q.isWrite():
		return c.serveGroup(list[:writeBatchLen(list)], c.serveWrites)
	case q.isRead():
		return c.serveGroup(list[:readBatchLen(list)], c.serveReads)
	default:
		err = c.serveOne(q)
	}
	return 1, c.respondWithError(q, err)
}

// serveGroup serves several requests with one call of serve, which returns how many it completed. If the cell rejects the group,
// the error does not identify the request, so the remaining requests are served one at a time.
func (c *conn) serveGroup(group []*request, serve func([]*request) (int, error)) (int, error) {
	n, err := serve(group)
	if _, hasCode := toZooKeeperCode(err); !hasCode {
		return n, c.respondWithError(group[min(n, len(group)-1)], err)
	}
	if len(group) == 1 {
		return 1, c.respondWithError(group[0], err)
	}
	for ; n < len(group); n++ {
		if _, err := c.serveGroup(group[n:n+1], serve); err != nil {
			return n, err
		}
		if err := c.flush(); err != nil {
			return n, err
		}
	}
	return n, nil
}

// serveOne serves a request that neither reads nor writes znodes.
func (c *conn) serveOne(q *request) error {
	switch q.op {
	case opPing:
		if err := c.awaitRenewal(time.Now().Add(-expiryMargin)); err != nil {
			return err
		}
		c.respond(pingXid, tree.OK, nil)
	case opClose:
		return c.closeSession(q)
	case opAuth:
		return c.authenticate(q)
	case opWhoAmI:
		c.serveWhoAmI(q)
	case opSync:
		return c.serveSync(q)
	case opGetEphemerals:
		return c.serveGetEphemerals(q)
	case opGetAllChildrenNumber:
		return c.serveGetAllChildrenNumber(q)
	case opAddWatch:
		return c.watches.addWatch(q)
	case opCheckWatches, opRemoveWatches:
		return c.watches.removeWatches(q)
	case opSetWatches, opSetWatches2:
		return c.watches.setWatches(q)
	case opReconfig:
		c.warn(errors.New("use conch members to change the membership"), "rejected a ZooKeeper reconfig request")
		return tree.Unimplemented
	case opSASL:
		c.warn(errors.New("authenticate with a client certificate, or with a password and the digest scheme"),
			"rejected a ZooKeeper SASL request")
		return tree.Unimplemented
	default:
		return tree.Unimplemented
	}
	return nil
}

// respondWithError sends the error response for a request, unless err is nil. It returns an error if the connection must be
// closed.
func (c *conn) respondWithError(q *request, err error) error {
	code, hasCode := toZooKeeperCode(err)
	switch e := asCellError(err); {
	case e.GetCode() == api.Code_SESSION_NOT_FOUND:
		c.session.attached = false
		c.respond(q.xid, tree.SessionExpired, nil)
		return err
	case !hasCode:
		return err
	case e != nil && code != tree.NoAuth: // the node already logs permission denials
		c.warn(err, "rejected a ZooKeeper request")
	}
	c.respond(q.xid, code, nil)
	return nil
}

// respond buffers a response. body, if not nil, writes the fields after the header.
func (c *conn) respond(xid int32, code tree.Code, body func(*responseEncoder)) {
	c.out.writeHeader(xid, c.zxid, code)
	if body != nil {
		body(&c.out)
	}
	c.out.End()
	c.hasBufferedResponse = true
	c.stats.sent.Add(1)
}

// flush writes the buffered output to the client.
func (c *conn) flush() error {
	if len(c.out.Buffer) == 0 {
		return nil
	}
	if c.hasBufferedResponse {
		if err := c.ensureSessionFresh(); err != nil {
			return err
		}
	}
	_, err := c.netConn.Write(c.out.Buffer)
	c.out.Buffer, c.hasBufferedResponse = c.out.Buffer[:0], false
	if cap(c.out.Buffer) > 2*flushBytes {
		c.out.Buffer = nil
	}
	return err
}

// drainStream handles all pending responses on the session's stream.
func (c *conn) drainStream() error {
	for {
		list, ended := c.stream.Take()
		if ended != nil {
			return errors.New(ended.GetMessage()) // deliberately not a cellError, which would be sent as a request's response
		}
		if len(list) == 0 {
			return nil
		}
		for _, r := range list {
			switch {
			case r.GetAlive() != nil:
				c.session.recordKeepAliveAck(r.GetAlive())
			case r.GetSessionEnded() != nil:
				return errors.New(r.GetSessionEnded().GetMessage())
			case r.GetId() == attachRequestID:
				c.session.attachResponse = r
			}
		}
	}
}

// drainStreamUntil handles responses on the session's stream until done returns true.
func (c *conn) drainStreamUntil(done func() bool) error {
	for !done() {
		select {
		case <-c.stream.Ready():
			if err := c.drainStream(); err != nil {
				return err
			}
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	}
	return nil
}

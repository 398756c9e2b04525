package clientport

import (
	"io"
	"iter"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/internal/wire"
)

// Conn is a client connection. Every write has a deadline. The bytes that protocol detection consumed are returned again by
// Read.
type Conn struct {
	net.Conn
	raw           net.Conn // the connection below TLS; closing the TLS layer could block on the client
	writeTimeout  time.Duration
	shortDeadline atomic.Bool // set when the client is being disconnected: writes then time out after shortWriteTimeout
	// replay holds the bytes that protocol detection consumed, which Read returns first.
	replay            []byte
	bytesIn, bytesOut *atomic.Uint64 // the listener's byte counters

	*wire.Sender

	secretProof SecretProof // set by the TLS handshake

	inbound            *inboundBudget
	pendingBytes       atomic.Int64 // bytes read since the last message was complete
	maxPendingBytes    int64        // the limit of pendingBytes; only the reading goroutine uses this field
	isHTTP2            bool         // HTTP/2 flow control already limits unread data, so reads are not added to pendingBytes
	lastLargeMessageAt atomic.Int64 // when a large message was last read completely, in Unix nanoseconds

	listener      *Listener // nil in tests
	slot          slotState // guarded by listener.mu
	plain         bool      // the connection counts as a plain client; guarded by listener.mu
	admitted      atomic.Bool
	openedAt      int64        // in Unix nanoseconds
	lastRequestAt atomic.Int64 // when the client sent its last request, in Unix nanoseconds
	neededUntil   atomic.Int64 // until when the client needs the connection for keep-alives, in Unix nanoseconds

	lastReadAt atomic.Int64 // when bytes were last read, on the clock of listener.pauses
	stalledAt  atomic.Int64 // when a request was last seen waiting too long, on the clock of listener.pauses; 0 if never
	abandoned  atomic.Bool

	usesMu sync.Mutex
	uses   map[*Use]struct{}

	closed    atomic.Bool
	closeOnce sync.Once
}

// shortWriteTimeout is the write timeout for a client that is being disconnected.
const shortWriteTimeout = time.Second

// Read implements [net.Conn]. The bytes read count against the memory limit for incomplete messages.
func (c *Conn) Read(p []byte) (int, error) {
	if len(c.replay) > 0 {
		n := copy(p, c.replay)
		c.replay = c.replay[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p)
	c.recordRead(n)
	if c.isHTTP2 {
		return n, err
	}
	if pending := c.pendingBytes.Add(int64(n)); pending > c.maxPendingBytes && n > 0 {
		c.maxPendingBytes = c.inbound.grow(c, pending)
		if c.maxPendingBytes == 0 {
			_ = c.Close()
			return 0, errInboundMemory
		}
	}
	return n, err
}

func (c *Conn) recordRead(bytes int) {
	c.bytesIn.Add(uint64(bytes))
	if bytes > 0 && c.listener != nil {
		c.lastReadAt.Store(int64(c.listener.pauses.now()))
	}
}

// MessageDone must be called after a whole message has been read. It restarts the count of bytes of the incomplete message.
func (c *Conn) MessageDone() {
	if c.pendingBytes.Swap(0) > maxUncountedBytes {
		c.lastLargeMessageAt.Store(time.Now().UnixNano())
	}
}

// RequestDone must be called when a request has finished and its memory is free. It releases the connection's share of the memory limit
// for incomplete messages.
func (c *Conn) RequestDone() {
	c.pendingBytes.Store(0)
	c.maxPendingBytes = maxUncountedBytes
	c.inbound.release(c)
}

// Write implements [net.Conn]. It blocks for at most the write timeout; see [wire.Sender].
func (c *Conn) Write(p []byte) (int, error) { return c.Sender.Write(p) }

// initSender creates the connection's Sender. It is called again when TLS replaces the underlying connection.
func (c *Conn) initSender() {
	c.Sender = wire.NewSender(c.Conn, deadlineWriter{c}, func(n int) { c.bytesOut.Add(uint64(n)) })
}

// deadlineWriter sets the connection's write deadline before each write.
type deadlineWriter struct{ c *Conn }

func (t deadlineWriter) Write(p []byte) (int, error) {
	c, timeout := t.c, t.c.writeTimeout
	if c.shortDeadline.Load() {
		timeout = min(timeout, shortWriteTimeout)
	}
	if err := c.raw.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Write(p)
	c.bytesOut.Add(uint64(n))
	return n, err
}

// ShortenDeadline limits the write in progress and all later writes to one second. Call it when the client is being disconnected.
func (c *Conn) ShortenDeadline() {
	c.shortDeadline.Store(true)
	_ = c.SetWriteDeadline(time.Now().Add(min(c.writeTimeout, shortWriteTimeout)))
}

// Close closes the connection and releases its slot and memory. It may be called more than once.
func (c *Conn) Close() error {
	err := c.raw.Close()
	c.closed.Store(true)
	c.closeOnce.Do(func() {
		c.inbound.release(c)
		c.listener.removeConn(c)
	})
	return err
}

// protocol is the wire protocol of a client connection.
type protocol int

const (
	http1 protocol = iota // also any protocol that is neither HTTP/2 nor DRPC
	http2
	drpc
)

// http2Preface is the first bytes that an HTTP/2 client sends. No HTTP/1.1 request starts with these bytes.
const http2Preface = "PRI * HTTP/2.0"

// detectProtocol identifies the protocol from the connection's first bytes. It stops reading as soon as the protocol is known,
// so that a short request is not delayed.
func (c *Conn) detectProtocol() (protocol, error) {
	b := make([]byte, 0, len(http2Preface))
	for {
		next := len(http2Preface)
		if len(b) < len(drpcmigrate.DRPCHeader) {
			next = len(drpcmigrate.DRPCHeader)
		}
		n, err := c.Conn.Read(b[len(b):next])
		b = b[:len(b)+n]
		c.recordRead(n)
		switch first := string(b); {
		case first == drpcmigrate.DRPCHeader:
			return drpc, nil
		case first == http2Preface:
			c.replay = b
			return http2, nil
		case !strings.HasPrefix(drpcmigrate.DRPCHeader, first) && !strings.HasPrefix(http2Preface, first):
			c.replay = b
			return http1, nil
		case err == io.EOF && len(b) > 0:
			return http1, io.ErrUnexpectedEOF
		case err != nil:
			return http1, err
		}
	}
}

// firstWord returns the connection's first word in upper case if that word is in words, and otherwise "". It stops reading as
// soon as no word can match.
func (c *Conn) firstWord(words iter.Seq[string]) (string, error) {
	for {
		text, undecided := strings.ToUpper(string(c.replay)), false
		for word := range words {
			if len(text) > len(word) && strings.HasPrefix(text, word) && strings.IndexByte(" \r\n", text[len(word)]) >= 0 {
				return word, nil
			}
			undecided = undecided || strings.HasPrefix(word, text)
		}
		if !undecided {
			return "", nil
		}
		var next [1]byte
		if _, err := io.ReadFull(c.Conn, next[:]); err != nil {
			return "", err
		}
		c.recordRead(1)
		c.replay = append(c.replay, next[0])
	}
}

// tcpKeepAlive detects an unreachable client machine after about 15 seconds without traffic.
var tcpKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 2}

func setTCPOptions(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		// The errors are ignored, because a broken socket also fails at the first read.
		_ = tcp.SetNoDelay(true)
		_ = tcp.SetKeepAliveConfig(tcpKeepAlive)
	}
}

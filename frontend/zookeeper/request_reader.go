package zookeeper

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/conch-lock/conch/coordinator/clientport"
)

const (
	// maxMessageBytes limits the size of a client message, like ZooKeeper's jute.maxbuffer. maxConnectBytes limits the first
	// message.
	maxMessageBytes = 1<<20 - 1
	maxConnectBytes = 1 << 10
	// readBufferBytes is the size of a connection's read buffer. maxQueuedBatches is how many request batches may wait to be
	// served.
	readBufferBytes  = 16 << 10
	maxQueuedBatches = 8
)

// requestReader reads and parses the messages of one client connection.
type requestReader struct {
	netConn  *clientport.Conn
	buffered *bufio.Reader
	stopping context.Context // ends when the node begins to stop
}

// requestBatch holds requests that arrived together.
type requestBatch struct {
	requests []*request
	served   chan struct{} // closed when the requests have been served; nil if the reader does not wait for that
}

// messageTooLargeError rejects a message whose length prefix exceeds the limit.
type messageTooLargeError struct{ size, limit int }

func (e messageTooLargeError) Error() string {
	return fmt.Sprintf("the message is too large: %d bytes (limit %d)", e.size, e.limit)
}

// readMessage reads the next message. It allocates memory as data arrives, because the length prefix cannot be trusted.
func (t *requestReader) readMessage(limit int) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(t.buffered, length[:]); err != nil {
		return nil, err
	}
	defer t.netConn.MessageDone()
	switch n := binary.BigEndian.Uint32(length[:]); {
	case n > uint32(limit):
		return nil, messageTooLargeError{int(n), limit}
	case n <= readBufferBytes:
		b := make([]byte, n)
		_, err := io.ReadFull(t.buffered, b)
		return b, err
	default:
		var b bytes.Buffer
		_, err := io.CopyN(&b, t.buffered, int64(n))
		return b.Bytes(), err
	}
}

// setReadTimeout sets the deadline for the next reads. It returns an error if the node is shutting down.
func (t *requestReader) setReadTimeout(d time.Duration) error {
	if err := t.netConn.SetReadDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	return context.Cause(t.stopping)
}

// hasWholeMessage reports whether a complete message is buffered.
func (t *requestReader) hasWholeMessage() bool {
	if t.buffered.Buffered() < 4 {
		return false
	}
	length, _ := t.buffered.Peek(4)
	return uint32(t.buffered.Buffered()-4) >= binary.BigEndian.Uint32(length)
}

// run sends request batches to the channel, until the client disconnects or sends nothing for idleTimeout.
func (t *requestReader) run(ctx context.Context, idleTimeout time.Duration, to chan<- requestBatch) error {
	for {
		t.netConn.RequestDone()
		if err := t.setReadTimeout(idleTimeout); err != nil {
			return err
		}
		var p requestBatch
		for len(p.requests) == 0 || t.hasWholeMessage() {
			b, err := t.readMessage(maxMessageBytes)
			if err != nil {
				return err
			}
			p.requests = append(p.requests, parseRequest(b))
			if len(b) > readBufferBytes {
				p.served = make(chan struct{}) // the client listener counts a large message's memory until the request is done
			}
		}
		select {
		case to <- p:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if p.served != nil {
			select {
			case <-p.served:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

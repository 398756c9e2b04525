package redis

import (
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxUnreadBytes limits the replies that wait for one client, and maxUnreadBytesOfNode those for all clients. A connection with
	// less than minUnreadBytes is exempt from the node's limit, so that other clients cannot slow it down.
	maxUnreadBytes       = 64 << 20
	maxUnreadBytesOfNode = 256 << 20
	minUnreadBytes       = 64 << 10
	// maxReaderPause is how long a client with a full queue may read nothing before it is taken to be still writing its pipeline.
	maxReaderPause = 3 * time.Second
	// maxWriteBytes is the size of one write, after which the client's progress is noticed.
	maxWriteBytes = 64 << 10
)

// replyQueue writes a connection's replies in the background. Many clients write a whole pipeline before they read the first reply,
// so the connection must go on reading while a write is blocked.
type replyQueue struct {
	out       io.WriteCloser
	nodeBytes *atomic.Int64 // the unread replies of all connections
	progress  chan struct{} // has capacity 1; signaled after each write
	writer    sync.WaitGroup

	mu     sync.Mutex
	chunks [][]byte
	bytes  int   // in chunks, and in the write that is in progress; a writer goroutine runs while this is not 0
	err    error // of the first failed write, after which replies are dropped
}

func newReplyQueue(out io.WriteCloser, nodeBytes *atomic.Int64) *replyQueue {
	return &replyQueue{out: out, nodeBytes: nodeBytes, progress: make(chan struct{}, 1)}
}

// add queues replies without blocking, and keeps the slice. It returns an error if an earlier write has failed.
func (q *replyQueue) add(replies []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil || len(replies) == 0 {
		return q.err
	}
	if q.bytes == 0 {
		q.writer.Go(q.writeAll)
	}
	q.chunks = append(q.chunks, replies)
	q.bytes += len(replies)
	q.nodeBytes.Add(int64(len(replies)))
	return nil
}

// writeAll writes until the queue is empty.
func (q *replyQueue) writeAll() {
	for more := true; more; {
		chunk := q.next()
		_, err := q.out.Write(chunk)
		if err != nil {
			_ = q.out.Close() // This ends a read that waits for the next command, and tells the client.
		}
		more = q.finishWrite(len(chunk), err)
		select {
		case q.progress <- struct{}{}:
		default:
		}
	}
}

// next removes the bytes for one write from the queue, which must not be empty.
func (q *replyQueue) next() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	chunk := q.chunks[0]
	if len(chunk) > maxWriteBytes {
		q.chunks[0] = chunk[maxWriteBytes:]
		return chunk[:maxWriteBytes]
	}
	q.chunks[0] = nil
	q.chunks = q.chunks[1:]
	return chunk
}

// finishWrite accounts for a write of n bytes, and reports whether replies remain.
func (q *replyQueue) finishWrite(n int, err error) (more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		n, q.chunks, q.err = q.bytes, nil, err
	}
	q.bytes -= n
	q.nodeBytes.Add(int64(-n))
	return q.bytes > 0
}

func (q *replyQueue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes == 0
}

func (q *replyQueue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes >= maxUnreadBytes || (q.bytes >= minUnreadBytes && q.nodeBytes.Load() >= maxUnreadBytesOfNode)
}

// awaitSpace waits while the queue is full. It returns false if the client does not read.
func (q *replyQueue) awaitSpace() bool {
	for q.isFull() {
		select {
		case <-q.progress:
		case <-time.After(maxReaderPause):
			return false
		}
	}
	return true
}

// wait returns when all replies are written, or a write has failed.
func (q *replyQueue) wait() { q.writer.Wait() }

package floor

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

const (
	maxBatch       = 1024 // the most commits that are written together
	maxFollowerLag = 64   // the most batches that a follower may lag before the leader waits
	headerBytes    = 12   // the size of a batch's header, which holds the batch's number and length
)

// Node runs one node of the bare quorum commit, until the parent process kills this process. followers is a
// comma-separated list of addresses. The node is the leader if the list is not empty.
func Node(listen, file, followers string) error {
	j, err := createJournal(file)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	if followers == "" {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		return runFollower(conn, j)
	}
	n := &leader{journal: j, requests: make(chan request, maxBatch), acks: make(chan uint64, 2*maxFollowerLag)}
	for address := range strings.SplitSeq(followers, ",") {
		conn, err := dialFollower(address)
		if err != nil {
			return err
		}
		batches := make(chan []byte, maxFollowerLag)
		n.followers = append(n.followers, batches)
		go n.sendBatches(conn, batches) // Like all goroutines here, this goroutine ends with the process.
		go n.readAcks(conn)
	}
	go n.acceptClients(l)
	return n.commitBatches()
}

// dialFollower connects to a follower, and retries while the follower is starting.
func dialFollower(address string) (net.Conn, error) {
	for until := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		conn, err := net.Dial("tcp", address)
		if err == nil || time.Now().After(until) {
			return conn, err
		}
	}
}

// runFollower writes each batch from the leader to the journal, and acknowledges the batch.
func runFollower(conn net.Conn, j *journal) error {
	in := bufio.NewReaderSize(conn, 1<<20)
	head, batch := make([]byte, headerBytes), make([]byte, maxBatch*payloadBytes)
	for {
		if _, err := io.ReadFull(in, head); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(head[8:])
		if size > maxBatch*payloadBytes {
			return fmt.Errorf("a batch of %d bytes", size)
		}
		if _, err := io.ReadFull(in, batch[:size]); err != nil {
			return err
		}
		if err := j.appendAndSync(batch[:size]); err != nil {
			return err
		}
		if _, err := conn.Write(head[:8]); err != nil {
			return err
		}
	}
}

// request is one commit request of a client.
type request struct {
	from net.Conn
	data [payloadBytes]byte
}

type leader struct {
	journal   *journal
	requests  chan request
	followers []chan []byte
	acks      chan uint64 // the numbers of the batches that a follower has on disk
}

// sendBatches sends batches to a follower.
func (n *leader) sendBatches(conn net.Conn, batches <-chan []byte) {
	for b := range batches {
		if _, err := conn.Write(b); err != nil {
			exitWithError(err)
		}
	}
}

// readAcks passes a follower's acknowledgements to n.acks.
func (n *leader) readAcks(conn net.Conn) {
	number := make([]byte, 8)
	for {
		if _, err := io.ReadFull(conn, number); err != nil {
			exitWithError(err)
		}
		n.acks <- binary.BigEndian.Uint64(number)
	}
}

// acceptClients accepts client connections, and queues their requests.
func (n *leader) acceptClients(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			exitWithError(err)
		}
		go func() { // The goroutine ends when the client disconnects.
			defer conn.Close()
			for {
				r := request{from: conn}
				if _, err := io.ReadFull(conn, r.data[:]); err != nil {
					return
				}
				n.requests <- r
			}
		}()
	}
}

// commitBatches commits the queued requests, one batch at a time.
func (n *leader) commitBatches() error {
	var batch []request
	for number := uint64(1); ; number++ {
		// 1. Collect all queued requests.
		batch = append(batch[:0], <-n.requests)
		for more := true; more && len(batch) < maxBatch; {
			select {
			case r := <-n.requests:
				batch = append(batch, r)
			default:
				more = false
			}
		}
		// 2. Send the batch to the followers, and write the batch locally at the same time.
		frame := make([]byte, headerBytes, headerBytes+payloadBytes*len(batch))
		binary.BigEndian.PutUint64(frame, number)
		binary.BigEndian.PutUint32(frame[8:], uint32(payloadBytes*len(batch)))
		for i := range batch {
			frame = append(frame, batch[i].data[:]...)
		}
		for _, f := range n.followers {
			f <- frame
		}
		if err := n.journal.appendAndSync(frame[headerBytes:]); err != nil {
			return err
		}
		// 3. Wait until one follower has the batch. The other follower may lag, and its acknowledgements of earlier
		// batches are skipped.
		for <-n.acks < number {
		}
		// 4. Respond to every client.
		for i := range batch {
			if _, err := batch[i].from.Write(frame[:1]); err != nil {
				batch[i].from.Close() // Closing also ends the connection's reader.
			}
		}
	}
}

// exitWithError ends the process, because a baseline with a failed part is meaningless.
func exitWithError(err error) {
	fmt.Fprintln(os.Stderr, "floor:", err)
	os.Exit(1)
}

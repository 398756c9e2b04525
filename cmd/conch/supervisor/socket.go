//go:build linux && !portable_supervisor

package supervisor

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

const (
	// readInterval is the least time between two reads of a connection. A busy library writes two lines for each lock, and waking the
	// supervisor for each line would slow the program.
	readInterval = 5 * time.Millisecond
	// readBufferBytes holds the lines that a socket can queue.
	readBufferBytes = 16 << 10
	// acceptRetryInterval is the pause after a failure to accept a connection, as when the descriptors have run out.
	acceptRetryInterval = 100 * time.Millisecond
)

// listen creates the socket. A container with a read-only file system still has /dev/shm.
func listen() (listener *net.UnixListener, err error) {
	for _, dir := range []string{"/dev/shm", os.TempDir()} {
		path := filepath.Join(dir, "conch-supervise-"+rand.Text())
		listener, err = net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
		if err == nil {
			_ = os.Chmod(path, 0o666) // A worker may run as another user. Only the program's processes are heard.
			return listener, nil
		}
	}
	return nil, err
}

// accept serves the connections of the program's processes, until the listener is closed.
func (s *supervisor) accept(running context.Context, listener *net.UnixListener, tree child.Tree) {
	for {
		c, err := listener.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(acceptRetryInterval)
			continue
		}
		peer, ok := tree.PeerOf(c)
		if !ok { // The process has a copy of the program's environment, and the program's end says nothing about it.
			c.Close()
			continue
		}
		s.tasks.Go(func() { s.serve(running, c, peer, tree) })
	}
}

// serve records the sessions of a connection, and handles the death of its process.
func (s *supervisor) serve(running context.Context, c *net.UnixConn, peer child.Peer, tree child.Tree) {
	defer peer.Close()
	died := make(chan bool, 1)
	go func() { // This goroutine ends when the peer is closed.
		hasExited := peer.AwaitExit(running)
		if hasExited {
			_ = c.CloseRead() // A forked child can keep the connection of a dead process open.
		}
		died <- hasExited
	}()
	if p := s.read(running, c); len(p.nonces) > 0 && <-died {
		s.handleWorkerDeath(running, tree, p)
	}
}

// read records the lines of a connection, until it or the program has ended.
func (s *supervisor) read(running context.Context, c *net.UnixConn) *page {
	defer c.Close()
	defer context.AfterFunc(running, func() { _ = c.CloseRead() })() // What was written before is still read.
	p, in := &page{nonces: map[sdk.SessionID]nonce{}}, bufio.NewReaderSize(&pacedReader{in: c, running: running}, readBufferBytes)
	for {
		line, err := in.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull {
			return p
		}
		s.book.record(p, line)
	}
}

// pacedReader waits for readInterval after a read that has emptied its source, for as long as the program runs.
type pacedReader struct {
	in       io.Reader
	running  context.Context
	wasEmpty bool
}

// Read implements io.Reader.
func (r *pacedReader) Read(buffer []byte) (int, error) {
	if r.wasEmpty {
		sleep(r.running, readInterval)
	}
	n, err := r.in.Read(buffer)
	r.wasEmpty = n < len(buffer)
	return n, err
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

//go:build linux && !portable_supervisor

package supervisor

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

const (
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
		s.tasks.Go(func() {
			defer peer.Close()
			if paced, err := newPacedConn(running, c); err == nil {
				s.serve(running, paced, peer, tree)
			}
		})
	}
}

// serve records the sessions of a connection, and handles the death of its process.
func (s *supervisor) serve(running context.Context, c *pacedConn, peer child.Peer, tree child.Tree) {
	died := make(chan bool, 1)
	go func() { // This goroutine ends when the peer is closed.
		hasExited := peer.AwaitExit(running)
		if hasExited {
			c.closeRead() // A forked child can keep the connection of a dead process open.
		}
		died <- hasExited
	}()
	if p := s.read(running, c); len(p.nonces) > 0 && <-died {
		s.handleWorkerDeath(running, tree, p)
	}
}

// read records the lines of a connection, until it or the program has ended.
func (s *supervisor) read(running context.Context, c *pacedConn) *page {
	defer c.close()
	defer context.AfterFunc(running, c.closeRead)()
	p, in := &page{nonces: map[sdk.SessionID]nonce{}}, bufio.NewReaderSize(c, readBufferBytes)
	for {
		line, err := in.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull {
			return p
		}
		s.sessions.record(p, line)
	}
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

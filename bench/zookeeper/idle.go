package zookeeper

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/bench/system"
)

// idleSessions is a set of sessions that use the wire protocol directly. The client library allocates 3 MB of buffers for
// each connection, so the workload would measure the library instead of the servers. Like the libraries, each session
// pings after a third of the TTL.
type idleSessions struct {
	conns   []net.Conn
	lost    atomic.Int64
	closing atomic.Bool
	pinging sync.WaitGroup
	stop    chan struct{}
}

// Idle opens idle sessions. Only the first recipe is measured, because the sessions of both recipes are the same.
func (s *System) Idle(ctx context.Context, endpoints []string, recipe, sessions int, ttl time.Duration) (system.Sessions, error) {
	if recipe != recipeSequential {
		return nil, system.ErrNotOffered
	}
	h := &idleSessions{conns: make([]net.Conn, sessions), stop: make(chan struct{})}
	err := system.Parallel(ctx, sessions, maxConcurrency, func(ctx context.Context, i int) error {
		conn, err := openRawSession(ctx, endpoints[i%len(endpoints)], ttl)
		if err != nil {
			return err
		}
		h.conns[i] = conn
		h.pinging.Go(func() { h.keepAlive(conn, ttl) })
		return nil
	})
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// openRawSession opens a session by sending the connect request of ZooKeeper's protocol.
func openRawSession(ctx context.Context, endpoint string, ttl time.Duration) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", endpoint)
	if err != nil {
		return nil, err
	}
	request := make([]byte, 48)                               // The fields that stay zero request a new session.
	binary.BigEndian.PutUint32(request, 44)                   // the length of the rest of the frame
	binary.BigEndian.PutUint32(request[16:], uint32(ttl/1e6)) // the TTL follows the version and the last transaction ID
	binary.BigEndian.PutUint32(request[28:], 16)              // the length of the password
	answer, err := exchangeFrame(conn, request)
	if err == nil && len(answer) < 16 {
		err = fmt.Errorf("an answer of %d bytes", len(answer))
	}
	if err == nil {
		if given := time.Duration(binary.BigEndian.Uint32(answer[4:])) * time.Millisecond; given != ttl {
			err = fmt.Errorf("time to live %v instead of %v", given, ttl)
		}
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("zookeeper: open a session at %s: %w", endpoint, err)
	}
	return conn, nil
}

// keepAlive pings a session until Close is called.
func (h *idleSessions) keepAlive(conn net.Conn, ttl time.Duration) {
	every := time.NewTicker(ttl / 3)
	defer every.Stop()
	request := []byte{0, 0, 0, 8, 0xff, 0xff, 0xff, 0xfe, 0, 0, 0, 11} // length, number -2, operation 11
	for {
		select {
		case <-h.stop:
			return
		case <-every.C:
		}
		if _, err := exchangeFrame(conn, request); err != nil {
			if !h.closing.Load() {
				h.lost.Add(1)
			}
			return
		}
	}
}

// exchangeFrame sends a frame, and returns the response frame.
func exchangeFrame(conn net.Conn, request []byte) ([]byte, error) {
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return nil, err
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	var head [4]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > 4<<10 {
		return nil, fmt.Errorf("an answer of %d bytes", size)
	}
	answer := make([]byte, size)
	_, err := io.ReadFull(conn, answer)
	return answer, err
}

func (h *idleSessions) Lost(context.Context) (int, error) { return int(h.lost.Load()), nil }

func (h *idleSessions) Close() {
	h.closing.Store(true)
	close(h.stop)
	for _, c := range h.conns {
		if c != nil {
			_ = c.Close()
		}
	}
	h.pinging.Wait()
}

// Package source reads the tree of a ZooKeeper, and its changes from then on.
//
// ZooKeeper has no history to follow. So each node is read with watches, and again when one of them fires. A change
// of an ACL fires none, and an event can be late: a last pass reads every node once more.
package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/zookeeper/znode"
)

const (
	// sessionTimeout is that of the session which has the watches.
	sessionTimeout = 30 * time.Second
	// again is the pause before a ZooKeeper that is away is asked again.
	again = 200 * time.Millisecond
)

// ErrNoUser means that an ACL keeps the reader from a node, or from the hashes in that ACL.
var ErrNoUser = errors.New("its ACL does not allow this client to read all of it")

// Config says how a ZooKeeper is reached.
type Config struct {
	Addresses []string
	TLS       *tls.Config // nil: connections without TLS
	Digest    string      // NAME:PASSWORD; empty: none is shown
	// Patience is how long a ZooKeeper that does not answer is asked again.
	Patience time.Duration
}

// ZooKeeper is one that is read from.
type ZooKeeper struct {
	cfg  Config
	conn *zk.Conn
	wake chan struct{} // has an element when a watch has fired

	mu    sync.Mutex
	armed map[watch]bool  // set, and not fired yet
	fired map[string]bool // the paths to read again
}

// watch is one of the two that a node has.
type watch struct {
	path     string
	children bool
}

type silent struct{}

func (silent) Printf(string, ...any) {}

// Dial connects to a ZooKeeper, and shows it the digest.
func Dial(ctx context.Context, cfg Config) (*ZooKeeper, error) {
	z := &ZooKeeper{cfg: cfg, wake: make(chan struct{}, 1), armed: map[watch]bool{}, fired: map[string]bool{}}
	var err error
	z.conn, _, err = zk.Connect(cfg.Addresses, sessionTimeout,
		zk.WithLogger(silent{}), zk.WithEventCallback(z.event), zk.WithDialer(z.dial), zk.WithHostProvider(&hosts{}))
	if err == nil {
		if err = z.sync(ctx); err == nil && cfg.Digest != "" {
			err = z.insist(ctx, func() error { return z.conn.AddAuth(znode.Digest, []byte(cfg.Digest)) })
		}
		if err != nil {
			z.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("ZooKeeper at %s: %w", strings.Join(cfg.Addresses, ","), err)
	}
	return z, nil
}

// Close ends the session.
func (z *ZooKeeper) Close() { z.conn.Close() }

func (z *ZooKeeper) dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if z.cfg.TLS != nil {
		return tls.DialWithDialer(&net.Dialer{Timeout: max(timeout, z.cfg.Patience)}, network, address, z.cfg.TLS)
	}
	return net.DialTimeout(network, address, timeout)
}

// hosts gives the addresses in turn. The client's own list has only their IP addresses, which no certificate names.
type hosts struct {
	list  []string
	next  int
	tried int // since the last connection
}

// Init implements [zk.HostProvider].
func (h *hosts) Init(servers []string) error {
	h.list = servers
	return nil
}

// Len implements [zk.HostProvider].
func (h *hosts) Len() int { return len(h.list) }

// Next implements [zk.HostProvider].
func (h *hosts) Next() (server string, retryStart bool) {
	retryStart = h.tried > 0 && h.tried%len(h.list) == 0
	h.next, h.tried = (h.next+1)%len(h.list), h.tried+1
	return h.list[h.next], retryStart
}

// Connected implements [zk.HostProvider].
func (h *hosts) Connected() { h.tried = 0 }

// event notes a watch that has fired, or that was lost with its session.
func (z *ZooKeeper) event(e zk.Event) {
	if e.Type == zk.EventSession {
		return
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	if e.Type != zk.EventNodeChildrenChanged {
		delete(z.armed, watch{e.Path, false})
	}
	if e.Type != zk.EventNodeDataChanged {
		delete(z.armed, watch{e.Path, true})
	}
	z.fired[e.Path] = true
	select {
	case z.wake <- struct{}{}:
	default:
	}
}

// takeFired returns the paths whose watches have fired since the last call.
func (z *ZooKeeper) takeFired() map[string]bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	fired := z.fired
	z.fired = map[string]bool{}
	return fired
}

// insist makes a request, and again while the ZooKeeper is away. The client's calls know no context, so one that is
// given up ends with the connection.
func (z *ZooKeeper) insist(ctx context.Context, request func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, z.cfg.Patience, fmt.Errorf("no response within %v", z.cfg.Patience))
	defer cancel()
	for {
		done := make(chan error, 1)
		go func() { done <- request() }()
		select {
		case err := <-done:
			if !away(err) {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		select {
		case <-time.After(again):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func away(err error) bool {
	var network net.Error
	return err == zk.ErrNoServer || err == zk.ErrConnectionClosed || err == zk.ErrSessionExpired || err == zk.ErrSessionMoved || errors.As(err, &network)
}

// sync waits until the server has all that its leader has.
func (z *ZooKeeper) sync(ctx context.Context) error {
	return z.insist(ctx, func() error {
		_, err := z.conn.Sync(znode.Root)
		return err
	})
}

// watched makes a request with a watch if one is wanted and none is set, and otherwise without.
func (z *ZooKeeper) watched(w watch, wanted bool, with, without func() error) error {
	z.mu.Lock()
	if wanted = wanted && !z.armed[w]; wanted {
		z.armed[w] = true // before it can fire
	}
	z.mu.Unlock()
	if !wanted {
		return without()
	}
	err := with()
	if err != nil {
		z.mu.Lock()
		delete(z.armed, w)
		z.mu.Unlock()
	}
	return err
}

// Node is a node of the ZooKeeper. Its revisions are those of the ZooKeeper.
type Node struct {
	znode.Node
	Path     string
	Children []string
	Counter  uint64 // the number of its next sequential child
}

// read reads a node; nil: there is none.
func (z *ZooKeeper) read(ctx context.Context, path string, follow bool) (*Node, error) {
	n := &Node{Path: path}
	var data, family, guard *zk.Stat
	var acl []zk.ACL
	err := z.insist(ctx, func() error {
		err := z.watched(watch{path, false}, follow,
			func() (err error) { n.Data, data, _, err = z.conn.GetW(path); return err },
			func() (err error) { n.Data, data, err = z.conn.Get(path); return err })
		if family, guard = data, data; err != nil || data.EphemeralOwner != 0 {
			return err
		}
		if follow || data.NumChildren > 0 {
			err = z.watched(watch{path, true}, follow,
				func() (err error) { n.Children, family, _, err = z.conn.ChildrenW(path); return err },
				func() (err error) { n.Children, family, err = z.conn.Children(path); return err })
		}
		if err == nil {
			acl, guard, err = z.conn.GetACL(path)
		}
		return err
	})
	switch {
	case err == zk.ErrNoNode:
		return nil, nil
	case err == zk.ErrNoAuth:
		return nil, fmt.Errorf("node %q: %w", path, ErrNoUser)
	case err != nil:
		return nil, fmt.Errorf("node %q: %w", path, err)
	}
	for _, e := range acl {
		if e.Scheme == znode.Digest && strings.HasSuffix(e.ID, ":x") { // in place of its hash
			return nil, fmt.Errorf("node %q: %w", path, ErrNoUser)
		}
		n.ACL = append(n.ACL, znode.Entry{Perms: znode.Perms(e.Perms), Scheme: e.Scheme, ID: e.ID})
	}
	n.Owner, n.Version, n.ACLVersion = uint64(data.EphemeralOwner), data.Version, guard.Aversion
	n.Created, n.Changed, n.Czxid, n.Mzxid = data.Ctime, data.Mtime, uint64(data.Czxid), uint64(data.Mzxid)
	n.Counter = uint64(uint32(family.Cversion+family.NumChildren) / 2) // each child that is gone has made two changes
	return n, nil
}

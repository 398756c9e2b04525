// Package source reads the znodes of a ZooKeeper ensemble and follows their changes, for importing them into Conch.
//
// ZooKeeper has no change history. So each znode is read with watches, and read again when a watch fires. ACL changes fire no
// watch and events can be late, so a final pass reads every znode once more.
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

	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

const (
	// sessionTimeout is the timeout of the ZooKeeper session that owns the watches.
	sessionTimeout = 30 * time.Second
	// retryInterval is the wait before a request is retried when ZooKeeper is unavailable.
	retryInterval = 200 * time.Millisecond
)

// ErrNoUser means that an ACL denies reading a znode, or hides the password hashes in the ACL itself.
var ErrNoUser = errors.New("its ACL does not allow this client to read all of it")

// Config holds the settings for connecting to ZooKeeper.
type Config struct {
	Addresses []string
	TLS       *tls.Config // nil disables TLS
	Digest    string      // NAME:PASSWORD for digest authentication; empty for none
	// RequestTimeout is how long requests are retried while ZooKeeper does not respond.
	RequestTimeout time.Duration
}

// ZooKeeper is a read-only client of a ZooKeeper ensemble.
type ZooKeeper struct {
	cfg        Config
	conn       *zk.Conn
	watchFired chan struct{} // signalled when a watch fires

	mu            sync.Mutex
	activeWatches map[watchKey]bool // watches that are set and have not fired yet
	firedPaths    map[string]bool   // the paths to read again
}

// watchKey identifies the data watch or the child watch of a znode.
type watchKey struct {
	path         string
	isChildWatch bool
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// Dial connects to ZooKeeper, and authenticates with cfg.Digest if that is set.
func Dial(ctx context.Context, cfg Config) (*ZooKeeper, error) {
	z := &ZooKeeper{cfg: cfg, watchFired: make(chan struct{}, 1), activeWatches: map[watchKey]bool{}, firedPaths: map[string]bool{}}
	var err error
	z.conn, _, err = zk.Connect(cfg.Addresses, sessionTimeout,
		zk.WithLogger(discardLogger{}), zk.WithEventCallback(z.handleEvent), zk.WithDialer(z.dial), zk.WithHostProvider(&hostProvider{}))
	if err == nil {
		err = z.sync(ctx)
		if err == nil && cfg.Digest != "" {
			err = z.retryWhileUnavailable(ctx, func() error { return z.conn.AddAuth(znode.Digest, []byte(cfg.Digest)) })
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
		return tls.DialWithDialer(&net.Dialer{Timeout: max(timeout, z.cfg.RequestTimeout)}, network, address, z.cfg.TLS)
	}
	return net.DialTimeout(network, address, timeout)
}

// hostProvider returns the configured addresses round-robin. The zk library's default provider resolves them to IP addresses,
// which do not match the names in TLS certificates.
type hostProvider struct {
	addresses []string
	next      int
	attempts  int // connection attempts since the last success
}

// Init implements [zk.HostProvider].
func (h *hostProvider) Init(servers []string) error {
	h.addresses = servers
	return nil
}

// Len implements [zk.HostProvider].
func (h *hostProvider) Len() int { return len(h.addresses) }

// Next implements [zk.HostProvider].
func (h *hostProvider) Next() (server string, retryStart bool) {
	retryStart = h.attempts > 0 && h.attempts%len(h.addresses) == 0
	h.next, h.attempts = (h.next+1)%len(h.addresses), h.attempts+1
	return h.addresses[h.next], retryStart
}

// Connected implements [zk.HostProvider].
func (h *hostProvider) Connected() { h.attempts = 0 }

// handleEvent records a watch that has fired, or that was lost with its session.
func (z *ZooKeeper) handleEvent(e zk.Event) {
	if e.Type == zk.EventSession {
		return
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	if e.Type != zk.EventNodeChildrenChanged {
		delete(z.activeWatches, watchKey{e.Path, false})
	}
	if e.Type != zk.EventNodeDataChanged {
		delete(z.activeWatches, watchKey{e.Path, true})
	}
	z.firedPaths[e.Path] = true
	select {
	case z.watchFired <- struct{}{}:
	default:
	}
}

// takeFired returns the paths whose watches have fired since the last call.
func (z *ZooKeeper) takeFired() map[string]bool {
	z.mu.Lock()
	defer z.mu.Unlock()
	fired := z.firedPaths
	z.firedPaths = map[string]bool{}
	return fired
}

// retryWhileUnavailable runs request, and retries it while ZooKeeper is unavailable. The zk library's calls take no context, so
// an abandoned call keeps running until the connection closes.
func (z *ZooKeeper) retryWhileUnavailable(ctx context.Context, request func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, z.cfg.RequestTimeout, fmt.Errorf("no response within %v", z.cfg.RequestTimeout))
	defer cancel()
	for {
		done := make(chan error, 1)
		go func() { done <- request() }()
		select {
		case err := <-done:
			if !isUnavailable(err) {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func isUnavailable(err error) bool {
	var network net.Error
	return err == zk.ErrNoServer || err == zk.ErrConnectionClosed || err == zk.ErrSessionExpired ||
		err == zk.ErrSessionMoved || errors.As(err, &network)
}

// sync waits until the connected server has caught up with its leader.
func (z *ZooKeeper) sync(ctx context.Context) error {
	return z.retryWhileUnavailable(ctx, func() error {
		_, err := z.conn.Sync(znode.Root)
		return err
	})
}

// requestWithWatch calls with, which sets a watch, if the watch is wanted and not yet active. Otherwise it calls without.
func (z *ZooKeeper) requestWithWatch(w watchKey, wanted bool, with, without func() error) error {
	z.mu.Lock()
	wanted = wanted && !z.activeWatches[w]
	if wanted {
		z.activeWatches[w] = true // mark the watch first, because it may fire before the call returns
	}
	z.mu.Unlock()
	if !wanted {
		return without()
	}
	err := with()
	if err != nil {
		z.mu.Lock()
		delete(z.activeWatches, w)
		z.mu.Unlock()
	}
	return err
}

// Node is a znode read from ZooKeeper. Its revisions are ZooKeeper's zxids.
type Node struct {
	znode.Node
	Path     string
	Children []string
	Counter  uint64 // the number of its next sequential child
}

// readNode reads a znode with its children and ACL. It returns nil if the znode does not exist.
func (z *ZooKeeper) readNode(ctx context.Context, path string, follow bool) (*Node, error) {
	n := &Node{Path: path}
	var data, childStat, aclStat *zk.Stat
	var acl []zk.ACL
	err := z.retryWhileUnavailable(ctx, func() error {
		err := z.requestWithWatch(watchKey{path, false}, follow,
			func() (err error) {
				n.Data, data, _, err = z.conn.GetW(path)
				return err
			},
			func() (err error) {
				n.Data, data, err = z.conn.Get(path)
				return err
			})
		childStat, aclStat = data, data
		if err != nil || data.EphemeralOwner != 0 {
			return err
		}
		if follow || data.NumChildren > 0 {
			err = z.requestWithWatch(watchKey{path, true}, follow,
				func() (err error) {
					n.Children, childStat, _, err = z.conn.ChildrenW(path)
					return err
				},
				func() (err error) {
					n.Children, childStat, err = z.conn.Children(path)
					return err
				})
		}
		if err == nil {
			acl, aclStat, err = z.conn.GetACL(path)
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
		if e.Scheme == znode.Digest && strings.HasSuffix(e.ID, ":x") { // ZooKeeper has masked the hash
			return nil, fmt.Errorf("node %q: %w", path, ErrNoUser)
		}
		n.ACL = append(n.ACL, znode.Entry{Perms: znode.Perms(e.Perms), Scheme: e.Scheme, ID: e.ID})
	}
	n.Owner, n.Version, n.ACLVersion = uint64(data.EphemeralOwner), data.Version, aclStat.Aversion
	n.Created, n.Changed, n.Czxid, n.Mzxid = data.Ctime, data.Mtime, uint64(data.Czxid), uint64(data.Mzxid)
	// Cversion counts a deleted child twice: its creation and its deletion
	n.Counter = uint64(uint32(childStat.Cversion+childStat.NumChildren) / 2)
	return n, nil
}

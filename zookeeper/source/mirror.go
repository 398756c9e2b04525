package source

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/conch-lock/conch/zookeeper/znode"
)

// atOnce is how many nodes are read at the same time.
const atOnce = 64

// Target gets the nodes, parents before their children. It gets no ephemeral ones.
type Target interface {
	// Put writes nodes that are new or have changed.
	Put(ctx context.Context, list []*Node) error
	// Delete deletes a node with all below it.
	Delete(ctx context.Context, path string) error
}

// Mirror keeps a target like a part of the tree.
type Mirror struct {
	z     *ZooKeeper
	top   string
	to    Target
	known map[string]*known
}

// known is what the target has of a node.
type known struct {
	state     state
	ephemeral bool
	children  []string // sorted
}

// state changes with everything that is copied of a node.
type state struct {
	czxid, mzxid, counter uint64
	aclVersion            int32
}

// Mirror prepares to copy a node, those above it and all below it.
func (z *ZooKeeper) Mirror(top string, to Target) *Mirror {
	return &Mirror{z: z, top: top, to: to, known: map[string]*known{}}
}

// Has reports whether the ZooKeeper had a node that is not ephemeral when that was read last.
func (m *Mirror) Has(path string) bool { return m.known[path] != nil && !m.known[path].ephemeral }

// Ephemeral returns how many nodes are left out because they are ephemeral.
func (m *Mirror) Ephemeral() (n uint64) {
	for _, k := range m.known {
		if k.ephemeral {
			n++
		}
	}
	return n
}

// Copy reads every node as it is now or later, and gives the target what has changed. With follow it leaves watches
// for [Mirror.Follow].
func (m *Mirror) Copy(ctx context.Context, follow bool) error {
	if err := m.z.sync(ctx); err != nil {
		return err
	}
	first := len(m.known) == 0
	if err := m.visit(ctx, []string{znode.Root}, follow, true); err != nil {
		return err
	}
	if first && !m.Has(m.top) {
		return fmt.Errorf("znode %q does not exist, or is ephemeral", m.top)
	}
	return nil
}

// Follow gives the target the changes until stop ends, and then all that was written before that.
func (m *Mirror) Follow(ctx, stop context.Context) error {
	for {
		select {
		case <-stop.Done():
			return m.Copy(ctx, false)
		case <-m.z.wake:
			paths := slices.DeleteFunc(slices.Sorted(maps.Keys(m.z.takeFired())), func(path string) bool { return m.known[path] == nil })
			if err := m.visit(ctx, paths, true, false); err != nil {
				return err
			}
		}
	}
}

// visit reads nodes and their new children, or with all every child, at every depth.
func (m *Mirror) visit(ctx context.Context, paths []string, follow, all bool) error {
	for len(paths) > 0 {
		part := paths[:min(len(paths), atOnce)]
		nodes, errs := make([]*Node, len(part)), make([]error, len(part))
		var readers sync.WaitGroup
		for i, path := range part {
			readers.Go(func() { nodes[i], errs[i] = m.z.read(ctx, path, follow) })
		}
		readers.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		paths = paths[len(part):]
		var changed []*Node
		for i, n := range nodes {
			next, differs, err := m.note(ctx, part[i], n, all)
			if err != nil {
				return err
			}
			if paths = append(paths, next...); differs {
				changed = append(changed, n)
			}
		}
		// A node that was read before the loss of its parent was noted has gone with it.
		if err := m.to.Put(ctx, slices.DeleteFunc(changed, func(n *Node) bool { return !m.Has(n.Path) })); err != nil {
			return err
		}
	}
	return nil
}

// note takes a node as it was read, deletes what is gone, and returns the children to read.
func (m *Mirror) note(ctx context.Context, path string, n *Node, all bool) (next []string, differs bool, err error) {
	parent, _ := znode.Split(path)
	if path != znode.Root && !m.Has(parent) {
		return nil, false, nil
	}
	if was := m.known[path]; was != nil && (n == nil || n.Czxid != was.state.czxid) {
		if err := m.drop(ctx, path); err != nil {
			return nil, false, err
		}
	}
	if n == nil {
		return nil, false, nil
	}
	was := m.known[path]
	now := &known{state: state{n.Czxid, n.Mzxid, n.Counter, n.ACLVersion}, ephemeral: n.Owner != 0}
	for _, name := range n.Children {
		if child := znode.Join(path, name); m.covers(child) {
			if now.children = append(now.children, child); all || m.known[child] == nil {
				next = append(next, child)
			}
		}
	}
	slices.Sort(now.children)
	m.known[path] = now
	if was == nil {
		return next, true, nil
	}
	for _, child := range was.children {
		if _, stays := slices.BinarySearch(now.children, child); !stays {
			if err := m.drop(ctx, child); err != nil {
				return nil, false, err
			}
		}
	}
	return next, was.state != now.state, nil
}

// covers reports whether a node is copied.
func (m *Mirror) covers(path string) bool {
	under := func(path, above string) bool {
		prefix := znode.Join(above, "")
		return path == above || len(path) > len(prefix) && path[:len(prefix)] == prefix
	}
	return !znode.InSystem(path) && (under(path, m.top) || under(m.top, path))
}

// drop forgets a node with all below it, and has the target delete it. Of a node above the top, only the top goes:
// the target may have other nodes there.
func (m *Mirror) drop(ctx context.Context, path string) error {
	copied := m.Has(path)
	m.forget(path)
	if len(path) < len(m.top) {
		path = m.top
	}
	if !copied {
		return nil
	}
	return m.to.Delete(ctx, path)
}

func (m *Mirror) forget(path string) {
	if k := m.known[path]; k != nil {
		delete(m.known, path)
		for _, child := range k.children {
			m.forget(child)
		}
	}
}

package source

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// maxConcurrentReads is how many znodes are read in parallel.
const maxConcurrentReads = 64

// Target receives the copied znodes, parents before their children. Ephemeral znodes are not copied.
type Target interface {
	// Put writes nodes that are new or have changed.
	Put(ctx context.Context, list []*Node) error
	// Delete deletes a znode and all its descendants.
	Delete(ctx context.Context, path string) error
}

// Mirror keeps a Target in sync with a subtree of a ZooKeeper ensemble.
type Mirror struct {
	source      *ZooKeeper
	rootPath    string
	target      Target
	copiedNodes map[string]*copiedNode
}

// copiedNode records the state of a znode when it was last read.
type copiedNode struct {
	version   nodeVersion
	ephemeral bool
	children  []string // sorted
}

// nodeVersion changes whenever any copied part of a znode changes.
type nodeVersion struct {
	czxid, mzxid, counter uint64
	aclVersion            int32
}

// Mirror returns a Mirror that copies the znode top, its ancestors and all its descendants.
func (z *ZooKeeper) Mirror(top string, to Target) *Mirror {
	return &Mirror{source: z, rootPath: top, target: to, copiedNodes: map[string]*copiedNode{}}
}

// Has reports whether the znode existed, and was not ephemeral, when it was last read.
func (m *Mirror) Has(path string) bool {
	return m.copiedNodes[path] != nil && !m.copiedNodes[path].ephemeral
}

// Ephemeral returns how many nodes are left out because they are ephemeral.
func (m *Mirror) Ephemeral() (n uint64) {
	for _, k := range m.copiedNodes {
		if k.ephemeral {
			n++
		}
	}
	return n
}

// Copy reads every znode in its current or a later state, and passes the changes to the target. If follow is set, Copy also sets
// watches for [Mirror.Follow].
func (m *Mirror) Copy(ctx context.Context, follow bool) error {
	if err := m.source.sync(ctx); err != nil {
		return err
	}
	first := len(m.copiedNodes) == 0
	if err := m.copyNodes(ctx, []string{znode.Root}, follow, true); err != nil {
		return err
	}
	if first && !m.Has(m.rootPath) {
		return fmt.Errorf("znode %q does not exist, or is ephemeral", m.rootPath)
	}
	return nil
}

// Follow passes changes to the target until stop is cancelled, and then copies everything that was written up to that moment.
func (m *Mirror) Follow(ctx, stop context.Context) error {
	for {
		select {
		case <-stop.Done():
			return m.Copy(ctx, false)
		case <-m.source.watchFired:
			paths := slices.DeleteFunc(slices.Sorted(maps.Keys(m.source.takeFired())), func(path string) bool {
				return m.copiedNodes[path] == nil
			})
			if err := m.copyNodes(ctx, paths, true, false); err != nil {
				return err
			}
		}
	}
}

// copyNodes reads znodes, passes their changes to the target, and descends into new children. If all is set, it descends into
// every child.
func (m *Mirror) copyNodes(ctx context.Context, paths []string, follow, all bool) error {
	for len(paths) > 0 {
		part := paths[:min(len(paths), maxConcurrentReads)]
		nodes, errs := make([]*Node, len(part)), make([]error, len(part))
		var readers sync.WaitGroup
		for i, path := range part {
			readers.Go(func() { nodes[i], errs[i] = m.source.readNode(ctx, path, follow) })
		}
		readers.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		paths = paths[len(part):]
		var changed []*Node
		for i, n := range nodes {
			next, differs, err := m.recordNode(ctx, part[i], n, all)
			if err != nil {
				return err
			}
			paths = append(paths, next...)
			if differs {
				changed = append(changed, n)
			}
		}
		// Skip znodes whose parent was found to be deleted after they were read.
		if err := m.target.Put(ctx, slices.DeleteFunc(changed, func(n *Node) bool { return !m.Has(n.Path) })); err != nil {
			return err
		}
	}
	return nil
}

// recordNode records a znode that was just read, and deletes what no longer exists from the target. It returns the children to
// read next, and whether the znode has changed.
func (m *Mirror) recordNode(ctx context.Context, path string, n *Node, all bool) (next []string, differs bool, err error) {
	parent, _ := znode.Split(path)
	if path != znode.Root && !m.Has(parent) {
		return nil, false, nil
	}
	if was := m.copiedNodes[path]; was != nil && (n == nil || n.Czxid != was.version.czxid) {
		if err := m.deleteSubtree(ctx, path); err != nil {
			return nil, false, err
		}
	}
	if n == nil {
		return nil, false, nil
	}
	was := m.copiedNodes[path]
	now := &copiedNode{version: nodeVersion{n.Czxid, n.Mzxid, n.Counter, n.ACLVersion}, ephemeral: n.Owner != 0}
	for _, name := range n.Children {
		if child := znode.Join(path, name); m.isInScope(child) {
			now.children = append(now.children, child)
			if all || m.copiedNodes[child] == nil {
				next = append(next, child)
			}
		}
	}
	slices.Sort(now.children)
	m.copiedNodes[path] = now
	if was == nil {
		return next, true, nil
	}
	for _, child := range was.children {
		if _, stays := slices.BinarySearch(now.children, child); !stays {
			if err := m.deleteSubtree(ctx, child); err != nil {
				return nil, false, err
			}
		}
	}
	return next, was.version != now.version, nil
}

// isInScope reports whether path is the mirror's root, or an ancestor or descendant of it. System znodes are excluded.
func (m *Mirror) isInScope(path string) bool {
	under := func(path, above string) bool {
		prefix := znode.Join(above, "")
		return path == above || (len(path) > len(prefix) && path[:len(prefix)] == prefix)
	}
	return !znode.InSystem(path) && (under(path, m.rootPath) || under(m.rootPath, path))
}

// deleteSubtree deletes a znode and its descendants from the target. For an ancestor of the mirror's root, only the root is
// deleted, because the target may have unrelated znodes under the ancestor.
func (m *Mirror) deleteSubtree(ctx context.Context, path string) error {
	copied := m.Has(path)
	m.forgetSubtree(path)
	if len(path) < len(m.rootPath) {
		path = m.rootPath
	}
	if !copied {
		return nil
	}
	return m.target.Delete(ctx, path)
}

func (m *Mirror) forgetSubtree(path string) {
	if k := m.copiedNodes[path]; k != nil {
		delete(m.copiedNodes, path)
		for _, child := range k.children {
			m.forgetSubtree(child)
		}
	}
}

package machine

import (
	"iter"
	"strings"

	"github.com/conch-lock/conch/sessions"
)

// auditShare is a node in a tree that accounts for the audit log's size by sender. The first level is the team or issuer (the
// first segment of the identity), the second is the kind of object, and the deeper levels are the remaining segments of the
// identity. When the log is full, eviction follows the largest share at each level, and removes the oldest event there. The
// heaviest writer thus loses its own events first, and a few important events outlive many routine ones.
type auditShare struct {
	name   string
	bytes  int64 // total size of the rows in this subtree
	parent *auditShare

	// children is a heap of the sub-shares, largest first. Only a share without children has events.
	children  *sessions.Deadlines[auditShareOrder, *auditShare]
	byName    map[string]*auditShare
	heapIndex int32 // index in the parent's heap
	events    []auditEventID
}

// auditShareOrder is the sort key of a share. The name breaks ties, so that all nodes evict the same event.
type auditShareOrder struct {
	bytes int64
	name  string
}

// auditEventID is the decoded row key of an audit event.
type auditEventID struct{ revision, number uint64 }

// find returns the leaf share that an event belongs to, or nil if that share does not exist.
func (s *auditShare) find(e *AuditEvent) *auditShare {
	for name := range sharePath(e) {
		s = s.byName[name]
		if s == nil {
			return nil
		}
	}
	return s
}

// sharePath yields the names of the shares that contain an event, from the root to the leaf.
func sharePath(e *AuditEvent) iter.Seq[string] {
	return func(yield func(string) bool) {
		team, rest, _ := strings.Cut(e.Identity, "/")
		if !yield(team) || !yield(e.Kind.String()) {
			return
		}
		for part := range strings.SplitSeq(rest, "/") {
			if !yield(part) {
				return
			}
		}
		yield("/") // a leaf for this identity alone, since other identities may be nested below it
	}
}

// getOrCreateChild returns the named sub-share, creating it if necessary.
func (s *auditShare) getOrCreateChild(name string) *auditShare {
	x := s.byName[name]
	if x != nil {
		return x
	}
	if s.byName == nil {
		s.byName = map[string]*auditShare{}
		s.children = sessions.NewDeadlines(
			func(x *auditShare) auditShareOrder { return auditShareOrder{x.bytes, x.name} },
			func(a, b auditShareOrder) bool { return a.bytes > b.bytes || (a.bytes == b.bytes && a.name < b.name) },
			func(x *auditShare) *int32 { return &x.heapIndex })
	}
	x = &auditShare{name: name, parent: s, heapIndex: -1}
	s.byName[name] = x
	s.children.Push(x)
	return x
}

// add accounts for a new event, which must be newer than all others.
func (s *auditShare) add(e *AuditEvent, bytes int64) {
	x := s
	for name := range sharePath(e) {
		x = x.getOrCreateChild(name)
	}
	x.events = append(x.events, auditEventID{e.Revision, e.Number})
	x.addBytes(bytes)
}

// drop removes an event, which must be the oldest in its share.
func (s *auditShare) drop(e *AuditEvent, bytes int64) {
	x := s.find(e)
	x.events = x.events[1:]
	x.addBytes(-bytes)
}

// addBytes changes the size of a share and of its ancestors, and removes shares that become empty.
func (s *auditShare) addBytes(bytes int64) {
	for ; s.parent != nil; s = s.parent {
		s.bytes += bytes
		if s.bytes > 0 {
			s.parent.children.Fix(s)
			continue
		}
		s.parent.children.Remove(s)
		delete(s.parent.byName, s.name)
	}
	s.bytes += bytes
}

// evictionCandidate returns the oldest event of the largest share.
func (s *auditShare) evictionCandidate() auditEventID {
	for s.children != nil {
		s, _ = s.children.First()
	}
	return s.events[0]
}

package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

var (
	// ErrTaken means that the group already has a member with that name.
	ErrTaken = errors.New("the group already has a member with that name")
	// ErrForeign means that the Member was not returned by Join.
	ErrForeign = errors.New("only the Member that Join returned can update or remove the member")
)

// Group is a set of sessions, each with its own member name.
type Group struct {
	client *sdk.Client
	name   string
}

// New returns a handle for the named group, without sending a request.
func New(c *sdk.Client, name string) *Group { return &Group{c, name} }

// Member is a member of a group. Leave, Meet and Part work only on a Member that Join returned.
type Member struct {
	Name    string
	Value   []byte
	Session sdk.SessionID
	Joined  uint64 // the revision at which the member joined

	group   *Group       // nil unless Join returned this Member
	session *sdk.Session // nil unless Join returned this Member
}

// keyPrefix returns the common prefix of the members' keys. The group name is escaped, so that "a" and "a/b" are separate
// groups.
func (g *Group) keyPrefix() string { return "group/" + url.PathEscape(g.name) + "/" }

func (g *Group) wrapError(what string, err error) error {
	return fmt.Errorf("%s group %q: %w", what, g.name, err)
}

// Join adds the session to the group until the member leaves or the session ends. All clients can see the member's
// name and value.
func (g *Group) Join(ctx context.Context, s *sdk.Session, name string, value []byte) (*Member, error) {
	swap, err := s.CompareAndSwap(ctx, g.keyPrefix()+name, sdk.IfAbsent(), value, sdk.OwnedBy(s.ID()))
	if err == nil && !swap.Done {
		err = fmt.Errorf("%w: %q", ErrTaken, name)
	}
	if err != nil {
		return nil, g.wrapError("join", err)
	}
	return &Member{Name: name, Value: value, Session: s.ID(), Joined: swap.Revision, group: g, session: s}, nil
}

// Leave removes the member from the group.
func (m *Member) Leave(ctx context.Context) error {
	_, err := m.leave(ctx)
	return err
}

func (m *Member) leave(ctx context.Context) (revision uint64, err error) {
	if m.group == nil {
		return 0, m.foreignError("leave")
	}
	swap, err := m.session.CompareAndDelete(ctx, m.group.keyPrefix()+m.Name, sdk.IfModRevision(m.Joined))
	if err != nil {
		return 0, m.group.wrapError("leave", err)
	}
	return swap.Revision, nil
}

func (m *Member) foreignError(what string) error {
	return fmt.Errorf("%s: member %q: %w", what, m.Name, ErrForeign)
}

// Meet blocks until the group has had n members at the same time since this member joined, even if some have left
// again. Call it soon after Join. Meet reads the history, which is compacted after an hour by default, and it then
// returns sdk.ErrCompacted.
func (m *Member) Meet(ctx context.Context, n int) error {
	if m.group == nil {
		return m.foreignError("meet")
	}
	return m.group.waitForCount(ctx, m.Joined, func(members int) bool { return members >= n })
}

// Part leaves the group, and blocks until all other members have left too.
func (m *Member) Part(ctx context.Context) error {
	revision, err := m.leave(ctx)
	if err != nil {
		return err
	}
	return m.group.waitForCount(ctx, revision, isEmpty)
}

// Empty blocks until the group has no members.
func (g *Group) Empty(ctx context.Context) error { return g.waitForCount(ctx, 0, isEmpty) }

func isEmpty(members int) bool { return members == 0 }

// waitForCount blocks until the number of members satisfies condition. It starts at the given revision, or at the current
// revision if that is 0, and does not read the members' values.
func (g *Group) waitForCount(ctx context.Context, revision uint64, condition func(members int) bool) error {
	found, err := g.client.Range(ctx, sdk.Prefix(g.keyPrefix()), sdk.AtRevision(revision), sdk.CountOnly())
	if err != nil {
		return g.wrapError("read", err)
	}
	members := int(found.Count)
	if condition(members) {
		return nil
	}
	for events, err := range g.watchChanges(ctx, cmp.Or(revision, found.Revision)) {
		if err != nil {
			return err
		}
		for _, e := range events {
			if e.Deleted {
				members--
			} else if e.KV.CreateRevision == e.KV.ModRevision {
				members++
			}
		}
		if condition(members) {
			return nil
		}
	}
	return ctx.Err()
}

// Members yields the members of the group in the order in which they joined, and yields the list again after each
// change. The iteration ends with an error, such as the context's error.
func (g *Group) Members(ctx context.Context) iter.Seq2[[]Member, error] {
	return func(yield func([]Member, error) bool) {
		prefix, members, revision := g.keyPrefix(), make(map[string]Member), uint64(0)
		put := func(kv sdk.KeyValue) {
			members[kv.Key] = Member{
				Name: strings.TrimPrefix(kv.Key, prefix), Value: kv.Value, Session: kv.Session, Joined: kv.CreateRevision,
			}
		}
		for page, err := range g.client.RangePages(ctx, sdk.Prefix(prefix)) {
			if err != nil {
				yield(nil, g.wrapError("read", err))
				return
			}
			for _, kv := range page.KVs {
				put(kv)
			}
			revision = cmp.Or(revision, page.Revision)
		}
		if !yield(sortByJoinOrder(members), nil) {
			return
		}
		for events, err := range g.watchChanges(ctx, revision) {
			if err != nil {
				yield(nil, err)
				return
			}
			for _, e := range events {
				if e.Deleted {
					delete(members, e.KV.Key)
				} else {
					put(e.KV)
				}
			}
			if !yield(sortByJoinOrder(members), nil) {
				return
			}
		}
	}
}

// watchChanges yields the membership events after a revision, one revision at a time.
func (g *Group) watchChanges(ctx context.Context, after uint64) iter.Seq2[[]sdk.Event, error] {
	return func(yield func([]sdk.Event, error) bool) {
		for batch, err := range g.client.Watch(ctx, sdk.Prefix(g.keyPrefix()), sdk.FromRevision(after+1)) {
			if errors.Is(err, sdk.ErrLagging) {
				continue // The watch resumes without a gap.
			}
			if err != nil {
				yield(nil, g.wrapError("watch", err))
				return
			}
			first := 0
			for i, e := range batch.Events {
				if i+1 < len(batch.Events) && batch.Events[i+1].KV.ModRevision == e.KV.ModRevision {
					continue
				}
				if !yield(batch.Events[first:i+1], nil) {
					return
				}
				first = i + 1
			}
		}
	}
}

func sortByJoinOrder(members map[string]Member) []Member {
	return slices.SortedFunc(maps.Values(members), func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.Name, b.Name))
	})
}

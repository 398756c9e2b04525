package group_test

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/group"
)

// TestMemberLeavesWhenItsSessionEnds checks that a member leaves the group when its session ends, and that its name becomes available
// again.
func TestMemberLeavesWhenItsSessionEnds(t *testing.T) {
	client, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	open := func() *sdk.Session {
		s, err := client.NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	g, other := group.New(client, "a"), group.New(client, "a/b")
	first, second := open(), open()
	if _, err := g.Join(t.Context(), first, "x", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := g.Join(t.Context(), second, "x", nil); !errors.Is(err, group.ErrTaken) {
		t.Errorf("a second Join as x returned %v, want ErrTaken", err)
	}
	if _, err := other.Join(t.Context(), second, "x", nil); err != nil {
		t.Errorf("Join as x in another group returned %v, want no error", err)
	}
	for members, err := range g.Members(t.Context()) {
		if err != nil || len(members) != 1 {
			t.Fatalf("Members yielded %v and the error %v, want 1 member and no error", members, err)
		}
		seen := &members[0]
		for what, err := range map[string]error{
			"leave": seen.Leave(t.Context()),
			"meet":  seen.Meet(t.Context(), 1),
			"part":  seen.Part(t.Context()),
		} {
			if !errors.Is(err, group.ErrForeign) {
				t.Errorf("%s on another process's member returned %v, want ErrForeign", what, err)
			}
		}
		break
	}
	if err := first.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := g.Empty(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := g.Join(t.Context(), second, "x", nil); err != nil {
		t.Errorf("Join as x after the first member's session ended returned %v, want no error", err)
	}
}

// TestBarrierCountsMembersThatAlreadyLeft checks that the last member to arrive sees all other members, including members that
// have already left.
func TestBarrierCountsMembersThatAlreadyLeft(t *testing.T) {
	client, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s, err := client.NewSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	g := group.New(client, t.Name())
	fast, err := g.Join(t.Context(), s, "fast", nil)
	if err != nil {
		t.Fatal(err)
	}
	slow, err := g.Join(t.Context(), s, "slow", nil)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(fast.Meet(t.Context(), 2), fast.Leave(t.Context()), slow.Meet(t.Context(), 2), slow.Part(t.Context()))
	if err != nil {
		t.Error(err)
	}
}

// TestCostOfBarrierInAllocationsIsAtMostQuadratic checks that three times as many members cost at most nine times as much, because each
// member of a barrier is notified of every other member. The test measures allocations, which do not depend on the machine.
func TestCostOfBarrierInAllocationsIsAtMostQuadratic(t *testing.T) {
	client, err := dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s, err := client.NewSession(t.Context(), sdk.WithTTL(sdk.MaxTTL))
	if err != nil {
		t.Fatal(err)
	}
	cost := func(n int) uint64 {
		g, members := group.New(client, fmt.Sprint(t.Name(), n)), make([]*group.Member, n)
		for i := range members {
			members[i], err = g.Join(t.Context(), s, fmt.Sprintf("%03d", i), nil)
			if err != nil {
				t.Fatal(err)
			}
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for _, m := range members {
			if err := m.Meet(t.Context(), n); err != nil {
				t.Fatal(err)
			}
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	few, many := cost(100), cost(300)
	t.Logf("%d bytes for 100 members, %d for 300", few, many)
	if many > 9*few {
		t.Errorf("Meet allocated %.1f times as many bytes for 300 members as for 100, want at most 9 times", float64(many)/float64(few))
	}
}

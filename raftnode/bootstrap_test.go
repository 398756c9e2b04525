package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// listOf returns members with the given IDs, and with names and addresses derived from the IDs.
func listOf(ids ...int) []Member {
	var out []Member
	for _, id := range ids {
		out = append(out, Member{ID: NodeID(id), Name: fmt.Sprint("n", id), Address: fmt.Sprint("host", id)})
	}
	return out
}

// TestPeerResponsesDecideWhetherEmptyNodeBootstrapsJoinsOrWaits checks how n1, a node without data, decides to start, based on the probe
// responses of the other nodes.
func TestPeerResponsesDecideWhetherEmptyNodeBootstrapsJoinsOrWaits(t *testing.T) {
	three := listOf(1, 2, 3)
	empty := probeResponse{Stage: stageEmpty, InitialMembers: encodeMembers(three)}
	agreed := probeResponse{Stage: stageAgreed, InitialMembers: encodeMembers(three)}
	member := func(knows senderStatus, founders ...int) probeResponse {
		return probeResponse{
			Stage:          stageMember,
			SenderStatus:   knows,
			InitialMembers: encodeMembers(listOf(founders...)),
			Members:        []string{"n2"},
		}
	}
	other := probeResponse{Stage: stageEmpty, InitialMembers: encodeMembers(listOf(1, 2, 4))}
	gone := probeResponse{probeError: reasonUnreachable}
	for _, x := range []struct {
		name    string
		agreed  []Member
		without []NodeID
		answers []probeResponse // the responses of n2 and n3; a missing response means that the node was not probed yet
		want    bootstrapStep
		why     string
	}{
		{name: "no node has responded", want: stepWait,
			why: "waiting for n2 at host2: unreachable, n3 at host3: unreachable; start them"},
		{name: "one is missing", answers: []probeResponse{empty, gone}, want: stepWait,
			why: "waiting for n3 at host3: unreachable; start it, or use --bootstrap-without n3"},
		{name: "one rejects the probe", answers: []probeResponse{empty, {probeError: "unreachable (it is another node)"}}, want: stepWait,
			why: "waiting for n3 at host3: unreachable (it is another node); start it, or use --bootstrap-without n3"},
		{name: "all are empty", answers: []probeResponse{empty, empty}, want: stepAgree},
		{
			name:    "all are empty, and this node has agreed",
			agreed:  three,
			answers: []probeResponse{empty, empty},
			want:    stepWait,
			why:     "to agree",
		},
		{name: "one has not agreed yet", agreed: three, answers: []probeResponse{agreed, empty}, want: stepWait, why: "to agree"},
		{name: "all have agreed", agreed: three, answers: []probeResponse{agreed, agreed}, want: stepBootstrap},
		{name: "all others have agreed", answers: []probeResponse{agreed, agreed}, want: stepAgree},
		{name: "one has agreed and one is missing", answers: []probeResponse{agreed, gone}, want: stepAgree},
		{
			name:    "one that has agreed is missing",
			agreed:  three,
			answers: []probeResponse{agreed, gone},
			want:    stepWait,
			why:     "waiting for n3 at host3",
		},

		{name: "the missing one is left out", without: []NodeID{3}, answers: []probeResponse{empty, gone}, want: stepAgree},
		{
			name:    "the missing one is left out, and all have agreed",
			agreed:  three,
			without: []NodeID{3},
			answers: []probeResponse{agreed, gone},
			want:    stepBootstrap,
		},
		{name: "another one is missing", without: []NodeID{3}, answers: []probeResponse{gone, empty}, want: stepWait,
			why: "waiting for n2 at host2: unreachable; start it"},
		{
			name:    "the skipped node belongs to another cluster",
			without: []NodeID{3},
			answers: []probeResponse{empty, member(senderNotMember)},
			want:    stepWait,
			why:     "n3 already belongs to a cluster",
		},
		{
			name:    "the skipped node has another list",
			without: []NodeID{3},
			answers: []probeResponse{empty, other},
			want:    stepWait,
			why:     "use the same list on all nodes",
		},

		{name: "another list", answers: []probeResponse{empty, other}, want: stepWait,
			why: "n3 has n1, n2, n4 in --initial-cluster, but this node has n1, n2, n3: use the same list on all nodes"},
		{
			name:    "another list, after this node has agreed",
			agreed:  three,
			answers: []probeResponse{agreed, other},
			want:    stepWait,
			why:     "use the same list on all nodes",
		},
		{
			name:    "a node that waits to be added",
			answers: []probeResponse{empty, {Stage: stageJoining}},
			want:    stepWait,
			why:     "n3 is waiting to be added to an existing cluster",
		},
		{
			name:    "a node that starts",
			answers: []probeResponse{empty, {Stage: stageStarting}},
			want:    stepWait,
			why:     "n3 at host3, which is starting",
		},
		{name: "a stage of a newer version", answers: []probeResponse{empty, {Stage: "waning"}}, want: stepWait, why: "n3 at host3"},

		{name: "a cluster without this node", answers: []probeResponse{member(senderNotMember), empty}, want: stepWait,
			why: "n2 already belongs to a cluster with the members n2, and this node is not a member: run conch members add n1 host1, or correct --initial-cluster"},
		{
			name:    "a cluster without this node, after it has agreed",
			agreed:  three,
			answers: []probeResponse{member(senderNotMember), agreed},
			want:    stepWait,
			why:     "n2 already belongs to a cluster",
		},
		{
			name:    "a lost directory",
			answers: []probeResponse{member(senderHasOtherDirectory), gone},
			want:    stepWait,
			why:     "restore the original directory (is the disk mounted?), or run conch members replace n1",
		},
		{
			name:    "a lost directory that only one peer detects",
			answers: []probeResponse{member(senderIsMember), member(senderHasOtherDirectory)},
			want:    stepWait,
			why:     "n3 knows this node with a different data directory",
		},
		{name: "an initial member without a bootstrap", answers: []probeResponse{member(senderIsMember, 1, 2, 3), gone}, want: stepJoin},
		{name: "a cluster that bootstrapped without probing", answers: []probeResponse{member(senderIsMember), gone}, want: stepJoin},
		{
			name:    "the others have bootstrapped",
			agreed:  three,
			answers: []probeResponse{member(senderIsMember, 1, 2, 3), gone},
			want:    stepBootstrap,
		},
		{
			name:    "the others have bootstrapped with another list",
			agreed:  three,
			answers: []probeResponse{member(senderIsMember, 1, 2), gone},
			want:    stepWait,
			why:     "start this node with an empty directory",
		},
		{
			name:    "one has bootstrapped and one belongs to another cluster",
			agreed:  three,
			answers: []probeResponse{member(senderIsMember, 1, 2, 3), member(senderNotMember)},
			want:    stepBootstrap,
		},

		{
			name:    "the list was changed after this node had agreed",
			agreed:  listOf(1, 2, 4),
			answers: []probeResponse{other, gone},
			want:    stepWait,
			why:     "This data directory already agreed to bootstrap with n1, n2, n4, which overrides --initial-cluster (n1, n2, n3)",
		},
	} {
		t.Run(x.name, func(t *testing.T) {
			q := bootstrapState{
				self:          1,
				configured:    three,
				agreedMembers: x.agreed,
				skipped:       x.without,
				responses:     map[NodeID]probeResponse{},
			}
			for i, a := range x.answers {
				q.responses[NodeID(i+2)] = a
			}
			next, why := q.decide()
			if next != x.want {
				t.Errorf("decide returned step %d with the reason %q, want step %d (0 wait, 1 agree, 2 bootstrap, 3 join)",
					next, why, x.want)
			}
			if !strings.Contains(why, x.why) {
				t.Errorf("decide returned the reason %q, want it to contain %q", why, x.why)
			}
			if (why == "") != (x.want != stepWait) {
				t.Errorf("decide returned the reason %q, want %s", why,
					map[bool]string{true: "a reason for waiting", false: "no reason"}[x.want == stepWait])
			}
		})
	}
}

// bootstrapModelNode is a node in a small model of bootstrapping, with its stored state and its in-memory state.
type bootstrapModelNode struct {
	agreed, begun []Member
	joined        bool
	bootstrapState
}

// TestOverlappingMemberListsNeverBothBootstrap simulates bootstraps in which responses arrive late, nodes restart at any moment, and
// operators change the nodes' member lists. Two different lists that share a node must never both be bootstrapped.
func TestOverlappingMemberListsNeverBothBootstrap(t *testing.T) {
	tier.Require(t, tier.CI, "tries many member lists")
	lists := [][]Member{listOf(1), listOf(1, 2), listOf(2, 3), listOf(1, 2, 3), listOf(1, 2, 3), listOf(1, 2, 4), listOf(1, 2, 3, 4)}
	foundings := map[int]int{} // the number of bootstraps, by cluster size
	for seed := range uint64(5_000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		nodes := map[NodeID]*bootstrapModelNode{}
		start := func(id NodeID) {
			n := nodes[id]
			if n == nil {
				n = &bootstrapModelNode{}
				nodes[id] = n
			}
			var list []Member
			for !slices.ContainsFunc(list, func(m Member) bool { return m.ID == id }) {
				list = lists[rng.IntN(len(lists))]
				if seed%2 == 0 && id != 4 { // Most bootstraps complete only if all lists are the same.
					list = listOf(1, 2, 3)
				}
			}
			n.bootstrapState = bootstrapState{self: id, configured: list, agreedMembers: n.agreed, responses: map[NodeID]probeResponse{}}
			if n.begun == nil && n.agreed == nil && len(list) == 1 {
				n.begun = list // A single node does not need to probe.
			}
		}
		says := func(n *bootstrapModelNode, to NodeID) probeResponse {
			switch {
			case n.joined:
				return probeResponse{Stage: stageJoining}
			case n.begun != nil:
				a := probeResponse{Stage: stageMember, InitialMembers: encodeMembers(n.agreed), SenderStatus: senderNotMember}
				if slices.ContainsFunc(n.begun, func(m Member) bool { return m.ID == to }) {
					a.SenderStatus = senderIsMember
				}
				return a
			case n.agreed != nil:
				return probeResponse{Stage: stageAgreed, InitialMembers: encodeMembers(n.agreed)}
			}
			return probeResponse{Stage: stageEmpty, InitialMembers: encodeMembers(n.configured)}
		}
		for id := range NodeID(4) {
			start(id + 1)
		}
		for range 120 {
			n := nodes[NodeID(rng.IntN(4)+1)]
			if rng.IntN(20) == 0 {
				start(n.self)
			}
			if n.begun != nil || n.joined {
				continue
			}
			// Otherwise, the node decides from its earlier responses.
			if others := n.otherMembers(); len(others) > 0 && rng.IntN(3) > 0 {
				from := others[rng.IntN(len(others))].ID
				n.responses[from] = says(nodes[from], n.self)
			}
			switch next, _ := n.decide(); next {
			case stepAgree:
				n.agreed, n.bootstrapState.agreedMembers = n.configured, n.configured
			case stepBootstrap:
				n.begun = n.agreed
			case stepJoin:
				n.joined = true
			}
		}
		founded := map[string][]Member{}
		for _, n := range nodes {
			if n.begun != nil {
				founded[namesOf(n.begun)] = n.begun
			}
		}
		for name, a := range founded {
			foundings[len(a)]++
			for other, b := range founded {
				if name != other && slices.ContainsFunc(a, func(m Member) bool { return slices.Contains(b, m) }) {
					t.Fatalf("seed %d: two clusters were bootstrapped with the members %s and %s, want no node in both", seed, name, other)
				}
			}
		}
	}
	t.Logf("bootstraps by cluster size: %v", foundings)
	for nodes := range 4 {
		if foundings[nodes+1] == 0 {
			t.Errorf("no run bootstrapped a cluster of %d nodes, want at least one", nodes+1)
		}
	}
}

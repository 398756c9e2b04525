package raftnode

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"pgregory.net/rapid"
)

func TestMembershipRoundTripsAndRejectsTruncatedOrInvalidInput(t *testing.T) {
	m, err := newMembership([]Member{{ID: 3, Name: "c", Address: "c:1"}, {ID: 1, Name: "a", Address: "a:1"}, {ID: 2}})
	if err != nil {
		t.Fatal(err)
	}
	m.removed = []NodeID{7, 9}
	b := m.encode()
	back, err := decodeMembership(b)
	if err != nil {
		t.Fatal(err)
	}
	if again := back.encode(); !slices.Equal(again, b) {
		t.Errorf("the decoded membership encodes as %x, want %x", again, b)
	}
	if !slices.Equal(back.nodes, m.nodes) {
		t.Errorf("the decoded members are %+v, want %+v", back.nodes, m.nodes)
	}
	if !slices.Equal(back.removed, m.removed) {
		t.Errorf("the decoded removed IDs are %v, want %v", back.removed, m.removed)
	}
	for i := range b {
		want := "is corrupt"
		if i == 0 {
			want = "has an unknown version"
		}
		_, err := decodeMembership(b[:i])
		wantError(t, fmt.Sprintf("the first %d of %d bytes", i, len(b)), err, want)
	}
	name, address := strings.Repeat("n", maxNameBytes), strings.Repeat("a", maxAddressBytes)
	for want, members := range map[string][]Member{
		"":                        {{ID: 1}, {ID: maxNodeID - 1, Name: name, Address: address}},
		"duplicate member id":     {{ID: 1}, {ID: 1}},
		"has id 0: it must be":    {{ID: 0}},
		"has id 8000000000000000": {{ID: maxNodeID}},
		"the name of member":      {{ID: 1, Name: name + "n"}},
		"the address of member":   {{ID: 1, Address: address + "a"}},
		"is a learner":            {{ID: 1, Learner: true}},
		"has no voters":           {},
	} {
		_, err := newMembership(members)
		wantError(t, fmt.Sprintf("%+v", members), err, want)
	}
}

func FuzzDecodeMembership(f *testing.F) {
	m, _ := newMembership([]Member{{ID: 3, Name: "c"}, {ID: 1}})
	_, err := decodeMembership(m.encode())
	wantError(f, "the valid seed", err, "")
	f.Add(m.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := decodeMembership(b); err == nil {
			if _, err := decodeMembership(m.encode()); err != nil {
				t.Errorf("input %x: the decoded membership cannot be encoded and decoded again: %v", b, err)
			}
		}
	})
}

// TestConfigBuiltFromConfStateMatchesRaftConfchangeRestore checks that changerOf builds the same configuration as the Raft library's
// confchange.Restore.
func TestConfigBuiltFromConfStateMatchesRaftConfchangeRestore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var cs raftpb.ConfState
		ids := rapid.Permutation([]uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}).Draw(t, "ids")
		take := func(name string, least, most int) (l []uint64) {
			n := rapid.IntRange(least, most).Draw(t, name)
			l, ids = ids[:n:n], ids[n:]
			return l
		}
		cs.Voters = take("voters", 1, 4)
		cs.Learners = take("learners", 0, 2)
		cs.AutoLeave = new(bool)
		if joint := take("leaving", 0, 2); len(joint) > 0 {
			// Some voters remain voters, and an outgoing voter may become a learner.
			incarnation := rapid.IntRange(0, len(cs.Voters)).Draw(t, "stay")
			cs.VotersOutgoing = append(slices.Clone(cs.Voters[:incarnation]), joint...)
			if rapid.Bool().Draw(t, "demoted") {
				cs.LearnersNext = joint[:1]
			}
			*cs.AutoLeave = rapid.Bool().Draw(t, "auto")
		}
		if err := validateConf(&cs); err != nil {
			t.Fatalf("validateConf rejected the valid configuration %v: %v", &cs, err)
		}
		cfg, progress, err := confchange.Restore(confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}, &cs)
		if err != nil {
			t.Fatal(err)
		}
		got := changerOf(&cs).Tracker
		if !reflect.DeepEqual(got.Config, cfg) {
			t.Errorf("changerOf(%v) has the configuration %+v, want %+v as from confchange.Restore", &cs, got.Config, cfg)
		}
		learns := func(m tracker.ProgressMap) map[uint64]bool {
			l := map[uint64]bool{}
			for id, p := range m {
				l[id] = p.IsLearner
			}
			return l
		}
		if got, want := learns(got.Progress), learns(progress); !maps.Equal(got, want) {
			t.Errorf("changerOf(%v) has the learner flags %v by node, want %v as from confchange.Restore", &cs, got, want)
		}
	})
}

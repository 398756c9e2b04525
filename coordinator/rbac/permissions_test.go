package rbac

import (
	"testing"

	"pgregory.net/rapid"
)

func TestRuleAllowsOnlyItsVerbsAndNames(t *testing.T) {
	for _, x := range []struct {
		rule string
		need Need
		may  bool
	}{
		{"acquire locks under team-a", Need{Locks, Acquire, Exactly("team-a/x")}, true},
		{"acquire locks under team-a", Need{Locks, Acquire, Exactly("team-a/x/y")}, true},
		{"acquire locks under team-a", Need{Locks, Acquire, Exactly("team-a")}, false},
		{"acquire locks under team-a", Need{Locks, Acquire, Exactly("team-a2/x")}, false},
		{"acquire locks under team-a", Need{Locks, Observe, Beginning("team-a/")}, true},
		{"acquire locks under team-a", Need{Locks, Observe, Beginning("team-a")}, false},
		{"acquire locks under team-a", Need{Locks, Break, Exactly("team-a/x")}, false},
		{"acquire locks under team-a", Need{Elections, Acquire, Exactly("team-a/x")}, false},
		{"break locks everything", Need{Locks, Observe, Everything}, true},
		{"break locks everything", Need{Locks, Acquire, Exactly("x")}, false},
		{"write keys exactly k", Need{Keys, Write, Exactly("k")}, true},
		{"write keys exactly k", Need{Keys, Read, Exactly("k")}, false},
		{"read keys exactly k", Need{Keys, Read, OfKeys("k", "\x00")}, false},
		{"read keys exactly k", Need{Keys, Read, OfKeys("k", "l")}, false},
		{"read keys exactly k", Need{Keys, Read, OfKeys("k", "a")}, true},
		{`read keys from "k"`, Need{Keys, Read, OfKeys("k", "\x00")}, true},
		{`read keys from "k" to "m"`, Need{Keys, Read, OfKeys("k", "\x00")}, false},
		{"admin cluster", Need{Cluster, Observe, Everything}, true},
		{"admin snapshots", Need{Snapshots, Read, Everything}, true},
		{"observe cluster", Need{Cluster, Admin, Everything}, false},
	} {
		rule, err := ParseRule(x.rule)
		if err != nil {
			t.Fatal(err)
		}
		if h := newHeld([]Rule{rule}); h.May(x.need) != x.may {
			t.Errorf("with the rule %q, May(%s) = %t, want %t", x.rule, x.need, !x.may, x.may)
		}
	}
}

func TestPrefixRangeCoversAllNamesWithPrefix(t *testing.T) {
	for prefix, end := range map[string]string{"": "", "a": "b", "a\xff": "b", "\xff\xff": ""} {
		if r := Beginning(prefix); r.To != end || r.From != prefix {
			t.Errorf("Beginning(%q) is from %q to %q, want from %q to %q", prefix, r.From, r.To, prefix, end)
		}
	}
}

// drawShortName draws a name from a small alphabet, so that names often collide.
func drawShortName(t *rapid.T, what string) string {
	return rapid.StringMatching("[a-c]{0,3}").Draw(t, what)
}

func drawRange(t *rapid.T) Range {
	r := Range{drawShortName(t, "from"), drawShortName(t, "to")}
	if r.To != "" && r.To <= r.From {
		r.To = r.From + "\x00"
	}
	return r
}

// TestRangeIsAllowedIfRulesCoverEveryName checks that a range is allowed if and only if each name in it is allowed by some rule. The test's
// names cover every case that a range boundary can distinguish.
func TestRangeIsAllowedIfRulesCoverEveryName(t *testing.T) {
	var names []string
	for _, a := range []string{"", "a", "b", "c"} {
		for _, b := range []string{"", "a", "b", "c"} {
			for _, c := range []string{"", "a", "b", "c"} {
				if name := a + b + c; len(name) == 3 || (c == "" && (b != "" || a == "" || len(name) == 1)) {
					names = append(names, name, name+"\x00", name+"\x00\x00")
				}
			}
		}
	}
	in := func(r Range, name string) bool { return r.From <= name && (r.To == "" || name < r.To) }
	rapid.Check(t, func(t *rapid.T) {
		var rules []Rule
		for range rapid.IntRange(0, 6).Draw(t, "rules") {
			rules = append(rules, Rule{
				Kind(rapid.IntRange(0, 2).Draw(t, "kind")), Verbs(rapid.SampledFrom([]Verbs{Observe, Read}).Draw(t, "verb")), drawRange(t),
			})
		}
		need := Need{
			Kind(rapid.IntRange(0, 2).Draw(t, "needed kind")), rapid.SampledFrom([]Verbs{Observe, Read}).Draw(t, "needed verb"),
			drawRange(t),
		}
		want, some := true, false
		for _, name := range names {
			allowed := false
			for _, r := range rules {
				allowed = allowed || (r.Kind == need.Kind && r.Verbs == need.Verb && in(r.Names, name))
			}
			want = want && (allowed || !in(need.Names, name))
			some = some || (allowed && in(need.Names, name))
		}
		if got := newHeld(rules).May(need); got != want {
			t.Errorf("with the rules %v, May(%v) = %t, want %t", rules, need, got, want)
		}
		if got := newHeld(rules).Some(need); got != some {
			t.Errorf("with the rules %v, Some(%v) = %t, want %t", rules, need, got, some)
		}
	})
}

// TestAdminOfIdentityPrefixSeesOnlyIssuersOfThatPrefix checks that the administrator of a path sees the issuers that
// authenticate identities under that path.
func TestAdminOfIdentityPrefixSeesOnlyIssuersOfThatPrefix(t *testing.T) {
	h := newHeld([]Rule{{Identities, Admin, Under("k8s/team-a")}})
	for name, want := range map[string]bool{"k8s": true, "ci": false, "k8s2": false} {
		if h.MayRead(&Issuer{Name: name}) != want {
			t.Errorf("for the administrator of k8s/team-a, MayRead(issuer %s) = %t, want %t", name, !want, want)
		}
	}
}

func BenchmarkMay(b *testing.B) {
	var rules []Rule
	for i := range 64 {
		rules = append(rules, Rule{Locks, Acquire, Under(string(rune('a'+i%26)) + string(rune('a'+i/26)))})
	}
	h := newHeld(rules)
	for b.Loop() {
		if !h.May(Need{Locks, Acquire, Exactly("bb/x")}) {
			b.Fatal("May denied acquiring bb/x, want it allowed")
		}
	}
}

package rbac

import (
	"strings"
	"testing"
)

func TestRuleRoundTripsThroughParseAndString(t *testing.T) {
	for _, x := range []struct {
		text string
		want Rule
	}{
		{"acquire locks under team-a", Rule{Locks, Acquire, Range{"team-a/", "team-a0"}}},
		{"read,write keys exactly config/x y", Rule{Keys, Read | Write, Range{"config/x y", "config/x y\x00"}}},
		{"break elections everything", Rule{Elections, Break, Everything}},
		{"admin cluster", Rule{Cluster, Admin, Everything}},
		{`read keys from "a" to "b\xff"`, Rule{Keys, Read, Range{"a", "b\xff"}}},
		{`read keys from "a\x00"`, Rule{Keys, Read, Range{"a\x00", ""}}},
		{`observe sessions exactly "\"quoted\""`, Rule{Sessions, Observe, Exactly(`"quoted"`)}},
	} {
		r, err := ParseRule(x.text)
		if err != nil || r != x.want {
			t.Errorf("ParseRule(%q) returned %+v, error %v, want %+v and no error", x.text, r, err, x.want)
		}
		if r.String() != x.text {
			t.Errorf("the parsed rule is formatted as %q, want %q", r, x.text)
		}
	}
}

func TestInvalidRuleErrorSaysWhatIsAllowed(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "unknown resource kind",
		"acquire":                             "unknown resource kind",
		"acquire keys everything":             "are read,write",
		"lock locks everything":               "are observe,acquire,break",
		"acquire locks":                       `"everything", "exactly NAME" or "under PATH"`,
		"acquire locks team-a":                `"everything", "exactly NAME" or "under PATH"`,
		"acquire locks everything else":       `"everything", "exactly NAME" or "under PATH"`,
		"acquire locks under team-a/":         "remove the trailing slash",
		"acquire locks exactly":               "1 to 4096",
		"admin cluster everything":            "does not take names",
		"admin cluster exactly x":             "does not take names",
		`read keys from "b" to "a"`:           "no name is between",
		`read keys from a to b`:               "in double quotes",
		`read keys from "a" until "b"`:        "expected nothing more",
		`read keys exactly "a`:                "double-quoted",
		"read keys exactly " + longName(5000): "1 to 4096",
	} {
		if _, err := ParseRule(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseRule(%.50q) returned %v, want an error that contains %q", text, err, want)
		}
	}
}

func longName(n int) string { return strings.Repeat("x", n) }

// FuzzParseRule checks that formatting a parsed rule and parsing it again gives the same rule.
func FuzzParseRule(f *testing.F) {
	for _, seed := range []string{
		"acquire,observe locks under team-a", `read keys from "a" to "b"`, "admin cluster", `break sessions exactly " x"`,
		"observe identities everything", `write keys under "a"`,
	} {
		if _, err := ParseRule(seed); err != nil {
			f.Fatalf("the valid seed %s was rejected: %v", seed, err)
		}
		f.Add(seed)
	}
	f.Add(`write keys under "a/"`)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRule(text)
		if err != nil {
			return
		}
		if again, err := ParseRule(r.String()); err != nil || again != r {
			t.Errorf("%q is formatted as %q, which parses to %+v, error %v, want the same rule and no error", text, r, again, err)
		}
	})
}

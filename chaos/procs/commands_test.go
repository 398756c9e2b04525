//go:build linux

package procs

import (
	"strings"
	"testing"
	"time"
)

func TestOutputFilterRemovesOnlyCancellationWarnings(t *testing.T) {
	const warning = "the cluster did not confirm the cancellation, so boss may stay held for up to 2.5 s\n"
	const hint = "(Use `node --trace-warnings ...` to show where the warning was created)\n"
	const failure = "(node:7) Warning: something else\n"
	if got := cancellationWarning.ReplaceAllString(warning+"(node:7) ConchWarning: "+warning+hint+failure, ""); got != failure {
		t.Errorf("the output without the cancellation warnings is %q, want %q", got, failure)
	}
}

func TestCommandFailureWithHealthyQuorumIsAViolation(t *testing.T) {
	const s = time.Second
	failed := []failedCommand{{line: "lock job", from: 100 * s, to: 105 * s, outcome: "exit status 69"}}
	node := func(name string, from, to instant) outage { return outage{nodes: []string{name}, from: from, to: to} }
	for name, c := range map[string]struct {
		outages  []outage
		rejected bool
	}{
		"no fault":                 {nil, true},
		"one node":                 {[]outage{node("n1", 90*s, 0)}, true},
		"one node twice":           {[]outage{node("n1", 90*s, 101*s), node("n1", 102*s, 0)}, true},
		"a second node long ago":   {[]outage{node("n1", 90*s, 0), node("n2", 80*s, 90*s)}, true},
		"a second node afterwards": {[]outage{node("n1", 90*s, 0), node("n2", 106*s, 0)}, true},
		"another client":           {[]outage{{client: "c", from: 90 * s}}, true},
		"a short stall":            {[]outage{{hostStall: true, from: 101 * s, to: 102 * s}}, true},
		"a second node":            {[]outage{node("n1", 90*s, 0), node("n2", 104*s, 0)}, false},
		"a second node recovers":   {[]outage{node("n1", 90*s, 0), node("n2", 90*s, 99*s)}, false},
		"packet loss":              {[]outage{{delaysAllClients: true, from: 90 * s}}, false},
		"a long stall":             {[]outage{{hostStall: true, from: 101 * s, to: 104 * s}}, false},
	} {
		got := strings.Join(checkCommands(failed, c.outages, 3), "\n")
		if strings.Contains(got, "although a quorum was healthy: exit status 69") != c.rejected {
			t.Errorf("%s: the violations are %q, want %s for a failure despite a healthy quorum",
				name, got, map[bool]string{true: "a violation", false: "no violation"}[c.rejected])
		}
	}
}

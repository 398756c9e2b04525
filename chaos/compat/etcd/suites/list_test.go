package main

import "testing"

// TestExclusionsHaveReasonsAndMatchIntendedTests checks that every exclusion has a reason, and that sample tests are excluded or
// included as intended.
func TestExclusionsHaveReasonsAndMatchIntendedTests(t *testing.T) {
	for _, s := range suites {
		for _, w := range s.exclusions {
			if w.reason == "" {
				t.Errorf("suite %s: the exclusion of %v has an empty reason, want an explanation", s.name, w.names)
			}
		}
	}
	for test, left := range map[string]bool{
		"TestAuthMemberAdd":      true,
		"TestAuthAlarm":          true,
		"TestAuthEnable":         false,
		"TestStatusWithRootAuth": false,
		"TestKVPut":              false,
	} {
		if (suites[0].exclusionReason(test) != "") != left {
			t.Errorf("suite %s: %s has excluded = %t (reason %q), want excluded = %t",
				suites[0].name, test, !left, suites[0].exclusionReason(test), left)
		}
	}
}

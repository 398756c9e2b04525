package main

import "testing"

// TestExclusionsHaveReasonsAndMatchIntendedTests checks that every exclusion has a reason, and that sample tests are excluded or
// included as intended.
func TestExclusionsHaveReasonsAndMatchIntendedTests(t *testing.T) {
	for _, s := range suites {
		for _, w := range s.exclusions {
			if w.reason == "" {
				t.Errorf("suite %s: the exclusion %v has no reason", s.name, w.names)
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
			t.Errorf("the exclusion of %s is %t, want %t", test, !left, left)
		}
	}
}

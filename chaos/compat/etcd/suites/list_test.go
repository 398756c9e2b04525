package main

import "testing"

// TestReasons checks that every exclusion has a reason, and that sample tests are excluded or included as intended.
func TestReasons(t *testing.T) {
	for _, s := range suites {
		for _, w := range s.exclusions {
			if w.reason == "" {
				t.Errorf("%s: %v has no reason", s.name, w.names)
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
			t.Errorf("%s is left out: %v", test, !left)
		}
	}
}

package main

import "testing"

// TestReasons: what is left out has a reason, and the quick part is not.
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

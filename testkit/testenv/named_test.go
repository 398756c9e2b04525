package testenv

import "testing"

func TestRunPatternNamesTestOnlyIfItContainsExactName(t *testing.T) {
	for pattern, want := range map[string]bool{
		"TestLong":           true,
		"^(TestA|TestLong)$": true,
		"":                   false,
		"Long":               false,
		"TestLon":            false,
		"TestLonger":         false,
	} {
		if got := namesTest(pattern, "TestLong"); got != want {
			t.Errorf("namesTest(%q, TestLong) = %v, want %v", pattern, got, want)
		}
	}
}

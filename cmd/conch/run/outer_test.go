package run

import "testing"

// TestIsFromOtherCellMatchesOnlySameTokenInDifferentCell checks that only the entry of a holder with the same token in another cell
// excludes a process from a command's work.
func TestIsFromOtherCellMatchesOnlySameTokenInDifferentCell(t *testing.T) {
	own, other := &Program{Cell: "a", Getenv: lookupEnvIn(nil)}, &Program{Cell: "b", Getenv: lookupEnvIn(nil)}
	for entry, want := range map[string]bool{
		other.underEnv(7):      true,
		other.underEnv(17):     false, // A daemon that was started under an earlier lock passes this on.
		own.underEnv(7):        false,
		own.underEnv(6):        false,
		"CONCH_UNDER=":         false,
		"CONCH_UNDER=team a 7": false,
		"OTHER=1 0123abcd 7":   false,
	} {
		if got := own.isFromOtherCell(entry, 7); got != want {
			t.Errorf("isFromOtherCell(%q) = %t, want %t", entry, got, want)
		}
	}
}

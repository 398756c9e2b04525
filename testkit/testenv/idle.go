package testenv

import (
	"os"
	"testing"
)

const (
	// IdleSkipPrefix begins the skip message of [RequireIdle].
	IdleSkipPrefix = "needs an idle machine: "
	// IdleVariable names the environment variable that is set while nothing else runs on the machine.
	IdleVariable = "TEST_IDLE"
)

// RequireIdle marks a test of a deadline: a test that fails if a real TTL, a default timeout or a measured time runs out. The reason
// names the deadline. The test is skipped unless TEST_IDLE is set, or the -run flag spells out its whole name.
//
// The gate has no such test. A suite's step deadlines runs them one at a time, and finds them in the source. The test function itself must
// therefore name its suite in tier.Require, then call RequireIdle, and must not call t.Parallel.
func RequireIdle(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv(IdleVariable) == "" && !IsNamed(t) {
		t.Skip(IdleSkipPrefix + reason)
	}
	for _, name := range deadlineVariables { // t.Setenv would forbid parallel subtests.
		if value, ok := os.LookupEnv(name); ok {
			_ = os.Unsetenv(name)
			t.Cleanup(func() { _ = os.Setenv(name, value) })
		}
	}
}

// RequireSpareCPU is like [RequireIdle], for a test that mostly waits. The runner runs a few such tests side by side, each in another
// process, and beside nothing else.
func RequireSpareCPU(t testing.TB, reason string) {
	t.Helper()
	RequireIdle(t, reason)
}

// deadlineVariables set the TTL and the timeout of the conch command.
var deadlineVariables = []string{"CONCH_TTL", "CONCH_TIMEOUT"}

// ExtendDeadlines gives the conch commands of all tests a TTL and a timeout that no load exhausts. TestMain calls ExtendDeadlines
// after [Reset]. A test that calls [RequireIdle] gets the defaults.
func ExtendDeadlines() {
	for _, name := range deadlineVariables {
		_ = os.Setenv(name, "1m")
	}
}

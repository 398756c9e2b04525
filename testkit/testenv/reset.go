package testenv

import (
	"os"
	"strings"
)

// testVariablePrefixes are the prefixes of the environment variables that configure tests, not conch.
var testVariablePrefixes = []string{
	"CONCH_BINARY", "CONCH_CHAOS_", "CONCH_CHROMIUM", "CONCH_E2E_", "CONCH_OVERLOAD", "CONCH_PLANTED", "CONCH_SHELL_",
}

// Reset gives child processes the state that a process inherits after a plain login. TestMain calls Reset before running
// the tests.
func Reset() {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); affectsTests(name) {
			_ = os.Unsetenv(name)
		}
	}
	_ = os.Setenv("TZ", "UTC")
	resetProcess()
}

// affectsTests reports whether an environment variable changes the behavior of conch or of another program in a test. Such
// variables are conch settings, proxy settings, locale settings and the variables of a systemd service.
func affectsTests(name string) bool {
	if strings.HasPrefix(name, "CONCH_") {
		for _, begin := range testVariablePrefixes {
			if strings.HasPrefix(name, begin) {
				return false
			}
		}
		return true
	}
	switch name {
	case "LANG", "LANGUAGE", "INVOCATION_ID", "NOTIFY_SOCKET":
		return true
	}
	return strings.HasPrefix(name, "LC_") || strings.HasSuffix(strings.ToLower(name), "_proxy")
}

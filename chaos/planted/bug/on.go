package bug

import (
	"fmt"
	"os"
)

// enabled is the bug that is enabled. It is a global variable because the patched code has no other way to receive the setting.
var enabled = mustFind(os.Getenv(Environment))

// mustFind returns the bug with a name. It exits on an unknown name, so that a typo does not look like a surviving bug.
func mustFind(name string) Bug {
	if name == "" {
		return None
	}
	b, err := Find(name)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", Environment, err)
		os.Exit(ExitUnknownBug)
	}
	return b
}

// On reports whether a bug is enabled.
func On(b Bug) bool { return b == enabled }

package child

import "os"

// GuardArg is the first argument with which conch starts itself as the guard.
const GuardArg = "__guard"

// The guard runs from here instead of from main, and so skips the initialization of the server's packages, which would delay
// every command that runs under a lock. Go initializes this package early because it imports little.
func init() {
	if len(os.Args) > 1 && os.Args[1] == GuardArg {
		os.Exit(Guard(os.Args[2:]))
	}
}

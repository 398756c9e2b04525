package child

import "os"

// GuardArg is the first argument with which conch starts itself as the guard.
const GuardArg = "__guard"

// relayArg is the first argument with which conch starts itself as a relay; see runRelay. The second argument is the line prefix.
const relayArg = "__relay"

// The guard and the relay run from here instead of from main, and so skip the initialization of the server's packages, which
// would delay every command that runs under a lock. Go initializes this package early because it imports little.
func init() {
	if len(os.Args) > 1 && os.Args[1] == GuardArg {
		// With a will, the guard goes on to main. An exec would reset its signal handlers, and a service manager sends SIGTERM to the
		// remaining processes as soon as conch has died.
		if code, hasWill := runGuard(os.Args[2:]); !hasWill {
			os.Exit(code)
		}
	}
	if len(os.Args) == 3 && os.Args[1] == relayArg {
		runRelay(os.Args[2])
		os.Exit(0)
	}
}

package bug

import "fmt"

// Environment names the environment variable that selects the enabled bug.
const Environment = "CONCH_PLANTED"

// ExitUnknownBug is the exit code of a program that is asked to enable an unknown bug.
const ExitUnknownBug = 97

// Bug identifies a planted bug.
type Bug int

// String returns the bug's name, as used in the environment variable and in reports.
func (b Bug) String() string { return bugs[b].name }

// Description describes the wrong behavior that the bug causes.
func (b Bug) Description() string { return bugs[b].breaks }

// Workload returns the simulation workload that can expose the bug, or "" if any workload can.
func (b Bug) Workload() string {
	switch {
	case b >= OldRightsCount && b <= QuotaOutwaited:
		return "rights"
	case b == CounterDoesNotJump || b == NoticeLost:
		return "keeping"
	case b == RangesInLog:
		return "ailing"
	}
	return ""
}

// All lists the bugs.
func All() []Bug {
	var all []Bug
	for b := range bugs[1:] {
		all = append(all, Bug(b+1))
	}
	return all
}

// Find returns the bug with the given name.
func Find(name string) (Bug, error) {
	for _, b := range All() {
		if b.String() == name {
			return b, nil
		}
	}
	return None, fmt.Errorf("no bug is called %q", name)
}

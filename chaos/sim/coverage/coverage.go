// Package coverage names the situations that a long simulation must reach. A situation that never occurs is not tested.
package coverage

// Situation identifies a registered situation. Situations are numbered from 0 in the order of their registration.
type Situation uint8

var names []string

// Register adds a situation. Call it only to initialize a package-level variable.
func Register(name string) Situation {
	names = append(names, name)
	return Situation(len(names) - 1)
}

// Names returns the names of all situations, indexed by Situation.
func Names() []string { return names }

// String returns the situation's name.
func (s Situation) String() string { return names[s] }

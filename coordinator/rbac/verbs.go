package rbac

import (
	"fmt"
	"strings"
)

// Kind is a kind of resource that access rules apply to, such as locks or keys.
type Kind uint8

// The resource kinds. The list is append-only, because the numbers are stored. In rules, a session is named by the identity that
// owns it.
const (
	Locks Kind = iota
	Elections
	Keys
	Sessions
	Cluster
	Snapshots
	Identities

	numKinds
)

var kindNames = [numKinds]string{"locks", "elections", "keys", "sessions", "cluster", "snapshots", "identities"}

// String returns the name of the kind as used in rules.
func (k Kind) String() string {
	if k >= numKinds {
		return fmt.Sprintf("kind %d", uint8(k))
	}
	return kindNames[k]
}

// hasNames reports whether resources of the kind have names that a rule can select.
func (k Kind) hasNames() bool { return k != Cluster && k != Snapshots }

// Verbs is a bit set of actions that a rule allows.
type Verbs uint8

// The verbs. The list is append-only, because the bits are stored.
const (
	Observe Verbs = 1 << iota
	Acquire
	Break
	Read
	Write
	Admin
)

var verbNames = []string{"observe", "acquire", "break", "read", "write", "admin"}

// String returns the verbs as a comma-separated list, as used in rules.
func (v Verbs) String() string {
	var list []string
	for i, name := range verbNames {
		if v&(1<<i) != 0 {
			list = append(list, name)
		}
	}
	return strings.Join(list, ",")
}

// validVerbs lists the verbs that apply to each resource kind.
var validVerbs = [numKinds]Verbs{
	Locks: Observe | Acquire | Break, Elections: Observe | Acquire | Break,
	Keys: Read | Write, Sessions: Observe | Break,
	Cluster: Observe | Admin, Snapshots: Read | Admin, Identities: Observe | Admin,
}

// withImplied adds the verbs that v implies: acquire, break and admin imply observe, and admin of snapshots implies read. Write
// does not imply read.
func (k Kind) withImplied(v Verbs) Verbs {
	if v&(Acquire|Break|Admin) != 0 {
		v |= validVerbs[k] & Observe
	}
	if k == Snapshots && v&Admin != 0 {
		v |= Read
	}
	return v
}

package sim

import (
	"fmt"
	"time"
)

// Report is the result of a run.
type Report struct {
	Config  Config
	Virtual time.Duration
	Events  uint64
	Entries uint64
	Checked uint64 // operations of clients that were checked
	Matched uint64 // entries after which the released machine had the same state
	Trace   uint64 // a hash of all events, which is equal for identical runs
	Planned int    // the number of planned faults
	Tally   Tally
}

// Violation is a property that did not hold.
type Violation struct {
	Config   Config
	Property Property
	At       time.Duration
	What     string
}

// Error says what was violated, when and how.
func (v *Violation) Error() string {
	return fmt.Sprintf("seed %d, at %v: %s: %s", v.Config.Seed, v.At, v.Property, v.What)
}

// Replay returns the command that reproduces the violation.
func (v *Violation) Replay() string {
	return fmt.Sprintf("go run ./chaos sim -seed %q", v.Config.String())
}

// Property is something that must hold, with its number in docs and reports.
type Property string

// The properties that the simulation checks.
const (
	Invariants      Property = "S1 S3 S5 invariants of the state"
	Tokens          Property = "S2 tokens rise"
	FIFO            Property = "S4 first come, first served"
	Timing          Property = "S5 waits and delays have their length"
	OnceOnly        Property = "S6 exactly once"
	Leaders         Property = "S7 one leader, rising terms"
	NeverEarly      Property = "S9 no session ends early"
	EventualExpiry  Property = "S10 no session lives for ever"
	Beliefs         Property = "S11 one client believes that it holds a lock"
	RealTime        Property = "S12 reads and writes keep to real time"
	Equal           Property = "S14 replicas are equal"
	AsReleased      Property = "S14 the state is the release's, as long as its nodes may be members"
	Levels          Property = "the level of a cell rises when all members can go along, and takes nothing with it"
	Periods         Property = "one run of a job in each period"
	FreshRestore    Property = "a restored cell accepts no session or token of the old one"
	Snapshots       Property = "S15 a snapshot is the state"
	Durable         Property = "S16 what was acknowledged is there"
	Damage          Property = "S17 damage is repaired or refused by name"
	FailStop        Property = "S18 nothing after a failed write"
	Raft            Property = "S19 one leader a term, no return of the removed"
	Progress        Property = "L1 progress after everything healed"
	FastRecovery    Property = "L1 a leader and a write soon after everything healed"
	Degraded        Property = "L2 one node down or slow"
	Distance        Property = "L3 distance alone is no fault"
	Specification   Property = "the client's view is what the specification allows"
	Interventions   Property = "a holder is notified when an operator takes its lock"
	Permitted       Property = "nothing takes effect after the change of rights that forbids it"
	Confidentiality Property = "nothing is shown after the change of rights that forbids it"
	Availability    Property = "a request that the rights allow is not refused, and a watch shows everything"
	Notified        Property = "the events of a session go to the newest stream that it was attached to"
	NotStale        Property = "nobody stays attached to a stale node"
	Quotas          Property = "quotas are not exceeded, count what there is, and refuse nothing that gives back"
	Panics          Property = "nothing panics"
	Harness         Property = "the simulation itself"
	RefusedPeer     Property = "S19 correct peers send what is accepted"
)

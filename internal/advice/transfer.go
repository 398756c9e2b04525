package advice

import (
	"fmt"
	"time"
)

// Preemption describes how a candidate with a higher priority would undo the transfer of a leadership.
type Preemption struct {
	Chosen, Preemptor string        // the names of the transfer's candidate, and of the candidate that preempts
	IsLeader          bool          // the preemptor is the current leader
	Tenure            time.Duration // how long the chosen candidate would be safe from preemption
}

// SkipsChosen reports whether the preemptor would be elected in place of the chosen candidate.
func (p Preemption) SkipsChosen() bool { return !p.IsLeader && p.Tenure == 0 }

// Warning returns the consequence and the remedy. The text starts with a name, so it must not be capitalized.
func (p Preemption) Warning() string {
	var effect string
	switch {
	case p.SkipsChosen():
		effect = "becomes the leader instead of " + p.Chosen
	case !p.IsLeader:
		effect = fmt.Sprintf("replaces %s after %s", p.Chosen, Duration(p.Tenure))
	case p.Tenure > 0:
		effect = fmt.Sprintf("takes the leadership back from %s after %s if it campaigns again", p.Chosen, Duration(p.Tenure))
	default:
		effect = fmt.Sprintf("takes the leadership back from %s as soon as it campaigns again, which stops the work of both", p.Chosen)
	}
	return fmt.Sprintf("%s preempts lower priorities, and %s; to keep %s as the leader, run %[1]s without --preempt",
		p.Preemptor, effect, p.Chosen)
}

// NameCandidates returns the names of two candidates: their hosts if those tell the candidates apart, and otherwise their sessions.
func NameCandidates(a uint64, aLabels map[string]string, b uint64, bLabels map[string]string) (aName, bName string) {
	aName, bName = aLabels["host"], bLabels["host"]
	if aName == "" || bName == "" || aName == bName {
		return fmt.Sprintf("session %d", a), fmt.Sprintf("session %d", b)
	}
	return aName, bName
}

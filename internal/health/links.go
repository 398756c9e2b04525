package health

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/api"
)

// linkProblems names the pairs of a cell's voters that both follow the leader, but do not hear each other. The cell works, but the
// two could not elect a leader together.
func (r *Report) linkProblems() (list []*api.Look) {
	for _, c := range r.Cells {
		misses := func(receiver, sender string) bool {
			return slices.Contains(c.replicaOn(receiver).GetSilentVoters(), sender)
		}
		voters := slices.Sorted(slices.Values(c.caughtUp))
		for i, a := range voters {
			for _, b := range voters[i+1:] {
				if misses(a, b) || misses(b, a) {
					list = append(list, &api.Look{What: KindLink, Name: a + "," + b, Cell: c.Name, Text: fmt.Sprintf(
						"%s has no connection with %s, so cell %s may not survive a failure: check that each can reach the other's peer address",
						a, b, c.Name)})
				}
			}
		}
	}
	return list
}

package sim

import (
	"testing"

	"github.com/conch-lock/conch/raftnode"
)

func TestCheckerDetectsMembershipChangeWithDisjointQuorums(t *testing.T) {
	of := func(ids ...raftnode.NodeID) []raftnode.NodeID { return ids }
	for name, x := range map[string]struct {
		before, after quorums
		sound         bool
	}{
		"the same":                  {quorums{voters: of(1, 2, 3)}, quorums{voters: of(1, 2, 3)}, true},
		"one more":                  {quorums{voters: of(1, 2, 3)}, quorums{voters: of(1, 2, 3, 4)}, true},
		"one less":                  {quorums{voters: of(1, 2, 3, 4)}, quorums{voters: of(2, 3, 4)}, true},
		"one voter swapped at once": {quorums{voters: of(1, 2, 3)}, quorums{voters: of(1, 2, 4)}, false},
		"two voters swapped":        {quorums{voters: of(1, 2, 3)}, quorums{voters: of(1, 4, 5)}, false},
		"two more at once":          {quorums{voters: of(1, 2, 3)}, quorums{voters: of(1, 2, 3, 4, 5)}, false},
		"into a joint quorum":       {quorums{voters: of(1, 2, 3)}, quorums{of(1, 4, 5), of(1, 2, 3)}, true},
		"out of a joint quorum":     {quorums{of(1, 4, 5), of(1, 2, 3)}, quorums{voters: of(1, 4, 5)}, true},
		"joint to other voters":     {quorums{of(1, 4, 5), of(1, 2, 3)}, quorums{voters: of(4, 6, 7)}, false},
		"joint without old voters":  {quorums{voters: of(1, 2, 3)}, quorums{of(1, 4, 5), of(3, 4, 5)}, false},
	} {
		err := x.before.checkOverlap(&x.after)
		if x.sound {
			wantNoViolation(t, name, err)
		} else {
			wantViolation(t, name, err)
		}
	}
}

package raftnode

import (
	"errors"
	"testing"
	"time"
)

// TestMembershipChangeThatEndangersQuorumIsRejected checks the cases of the table under "Remove a node" in docs/operations.md.
func TestMembershipChangeThatEndangersQuorumIsRejected(t *testing.T) {
	const now = time.Minute
	for _, tt := range []struct {
		what          string
		voters        int
		answer        int // how many voters respond, starting with node 1
		joins, leaves NodeID
		force         bool
		want          error
	}{
		{"a fourth", 3, 3, 4, 0, false, nil},
		{"a live one leaves three", 3, 3, 0, 2, false, ErrNoFailureTolerance},
		{"the same by force", 3, 3, 0, 2, true, nil},
		{"a fourth beside a dead one", 3, 2, 4, 0, false, nil},
		{"a live one leaves beside a dead one", 3, 2, 0, 2, true, ErrQuorum},
		{"the dead one leaves", 3, 2, 0, 3, false, nil},
		{"the dead one is replaced", 3, 2, 4, 3, false, nil},
		{"a live one of five leaves beside two dead ones", 5, 3, 0, 2, true, ErrQuorum},
		{"a dead one of five leaves", 5, 3, 0, 5, false, nil},
		{"a dead one of five is replaced", 5, 3, 6, 5, false, nil},
		{"a second", 1, 1, 2, 0, false, nil},
		{"one of two leaves", 2, 2, 0, 2, false, nil},
	} {
		heard, voters := responseTimes{}, []NodeID(nil)
		for id := NodeID(1); id <= NodeID(tt.voters); id++ {
			voters = append(voters, id)
			heard[id] = now - 2*livenessWindow
			if int(id) <= tt.answer {
				heard[id] = now - livenessWindow/2
			}
		}
		if tt.joins != 0 {
			heard[tt.joins] = now // a learner that has caught up
		}
		err := heard.checkQuorumAfterChange(voters, votersAfter(voters, tt.joins, tt.leaves), 1, now, tt.force)
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: checkQuorumAfterChange = %v, want %v", tt.what, err, tt.want)
		}
	}
}

package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// hangingCell never answers a change of members.
type hangingCell struct{ fakeCell }

func (f *hangingCell) RemoveMember(ctx context.Context, _ string, _ ...sdk.MemberOption) (sdk.Member, error) {
	<-ctx.Done()
	return sdk.Member{}, &sdk.Error{Code: sdk.CodeUnknownOutcome, Message: "no answer"}
}

// TestMembersEnd: a change of members ends with an answer: by --timeout, or when the cell has had no leader for so long.
func TestMembersEnd(t *testing.T) {
	learner := []sdk.NodeStatus{{ID: "00000000000000ab", Learner: true}}
	silent, alive := sdk.Status{Leader: "n1", Nodes: learner}, sdk.Status{Leader: "n1", Nodes: []sdk.NodeStatus{{ID: "00000000000000ab", Learner: true, State: "catching-up"}}}
	for name, x := range map[string]struct {
		cell   cell
		args   string
		status int
		took   time.Duration
		says   string
	}{
		"no leader":                 {&hangingCell{}, "remove n3", exitNoCluster, 5 * time.Second, "conch members recover"},
		"no leader, --timeout":      {&hangingCell{}, "remove n3 --timeout 3s", exitNoCluster, 3 * time.Second, "has no leader"},
		"a slow change":             {&hangingCell{fakeCell{status: silent}}, "remove n3 --timeout 20s", exitFailed, 20 * time.Second, "not removed yet"},
		"a change without end":      {&hangingCell{fakeCell{status: silent}}, "remove n3", exitFailed, memberTimeout, "not removed yet"},
		"a new member is away":      {&fakeCell{status: silent}, "add n4 127.0.0.1:7", exitFailed, memberTimeout, "has not been heard of for"},
		"a long way to the vote":    {&fakeCell{status: alive}, "add n4 127.0.0.1:7 --timeout 10m", exitFailed, 10 * time.Minute, "not added yet"},
		"no leader before it votes": {&fakeCell{}, "replace n4", exitNoCluster, 5 * time.Second, "has no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				o := execute(x.cell, append([]string{"members"}, strings.Fields(x.args)...)...)
				if took := time.Since(begun); o.code != x.status || took < x.took || took > x.took+time.Second || !strings.Contains(o.err, x.says) {
					t.Errorf("status %d after %v: %s", o.code, took, o.err)
				}
			})
		})
	}
}

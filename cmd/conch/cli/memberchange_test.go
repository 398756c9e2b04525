package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestMemberChangeThatCannotCompleteFailsWithinItsTimeout checks that a membership change never hangs. It fails after --timeout, or when
// the cell has had no leader for that long.
func TestMemberChangeThatCannotCompleteFailsWithinItsTimeout(t *testing.T) {
	const id = "00000000000000ab"
	unjoined := &api.StatusResponse{}
	none := &api.StatusResponse{Nodes: []*api.NodeStatus{{Name: "n1"}}}
	silent := &api.StatusResponse{Leader: "n1", Nodes: []*api.NodeStatus{{Id: id, Learner: true}}}
	alive := &api.StatusResponse{Leader: "n1", Nodes: []*api.NodeStatus{{Id: id, Learner: true, State: "catching-up"}}}
	for name, x := range map[string]struct {
		cell   *api.StatusResponse
		args   string
		status int
		took   time.Duration
		says   string
	}{
		"no leader":                    {none, "remove n3", app.ExitNoCluster, 5 * time.Second, "conch members recover"},
		"before the bootstrap":         {unjoined, "remove n3", app.ExitNoCluster, 5 * time.Second, "has not joined a cluster yet"},
		"a drain before the bootstrap": {unjoined, "drain n3", app.ExitNoCluster, 0, "has not joined a cluster yet"},
		"no leader, --timeout":         {none, "remove n3 --timeout 3s", app.ExitNoCluster, 3 * time.Second, "has no leader"},
		"a slow change": {
			silent, "remove n3 --timeout 20s", app.ExitFailed, 20 * time.Second, "timed out before the node was removed",
		},
		"a change that never completes": {silent, "remove n3", app.ExitFailed, 70 * time.Second, "timed out before the node was removed"},
		"a new member is unreachable":   {silent, "add n4 127.0.0.1:7", app.ExitFailed, 70 * time.Second, "has been unreachable for"},
		"a learner that is slow to catch up": {
			alive, "add n4 127.0.0.1:7 --timeout 3m", app.ExitFailed, 3 * time.Minute, "timed out before the node was added",
		},
		"no leader during a replacement": {none, "replace n4", app.ExitNoCluster, 5 * time.Second, "has no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				c.Set(x.cell)
				memcell.On(c, func(q *api.ChangeMemberRequest) memcell.Fault {
					if q.Change == api.MemberChange_REMOVE_MEMBER {
						return memcell.Fault{Lose: true}
					}
					return memcell.Answer(&api.ChangeMemberResponse{Id: id, Peer: q.Peer})
				})
				begun := time.Now()
				o := execute(c, append([]string{"members"}, strings.Fields(x.args)...)...)
				took := time.Since(begun)
				checkExit(t, "members "+x.args, o, x.status, x.says)
				if took < x.took || took > x.took+time.Second {
					t.Errorf("members %s took %v, want between %v and %v", x.args, took, x.took, x.took+time.Second)
				}
			})
		})
	}
}

func TestMemberChangeSkipsEndpointThatKnowsNoMembers(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, member *memcell.Node) {
		const id = "00000000000000ab"
		empty := clitest.NewCell(t)
		empty.Set(&api.StatusResponse{})
		memcell.Fail[*api.ChangeMemberRequest](empty, memcell.Fault{Lose: true})
		member.Set(&api.StatusResponse{Leader: "n2", Nodes: []*api.NodeStatus{{Id: id, Name: "n1"}}})
		memcell.Fail[*api.ChangeMemberRequest](member, memcell.Answer(&api.ChangeMemberResponse{Id: id}))
		nodes := map[string]*memcell.Node{"127.0.0.1:1": empty, "127.0.0.1:2": member}
		a, out, errs := newTestApp(member, nil, nil)
		a.Dial = func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
			return clitest.Dial(ctx, nodes[cfg.Endpoints[0]], cfg)
		}
		if code := runCommandLine(a, []string{"members", "replace", "n1", "--endpoints", "127.0.0.1:1,127.0.0.1:2"}); code != 0 {
			t.Errorf("members replace: got exit code %d, want 0; stdout %q, stderr %q", code, out, errs)
		}
		memcell.On(member, func(*api.ChangeCellRequest) memcell.Fault { return memcell.Answer(&api.ChangeCellResponse{}) })
		memcell.On(member, func(*api.ListCellsRequest) memcell.Fault { return memcell.Answer(&api.ListCellsResponse{}) })
		dial := a.Dial
		a, out, errs = newTestApp(member, nil, nil)
		a.Dial = dial
		if code := runCommandLine(a, []string{"members", "drain", "n1", "--endpoints", "127.0.0.1:1,127.0.0.1:2"}); code != 0 {
			t.Errorf("members drain: got exit code %d, want 0; stdout %q, stderr %q", code, out, errs)
		}
	})
}

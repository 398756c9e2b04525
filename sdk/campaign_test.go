package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestElectionDelay: a candidacy has the delay that it asks for, or none where the
// cell does not know of delays; it is one candidacy in any case, also when one node
// accepted it, its answer was lost, and another node does not know of the level yet.
func TestElectionDelay(t *testing.T) {
	const asked = 1500 * time.Millisecond
	older := func(r *api.Request) fault {
		if r.GetCampaign().GetLockDelayMs() != 0 {
			return fault{refuse: &api.Error{Code: api.Code_NOT_ENABLED, Definite: true}}
		}
		return fault{}
	}
	lost := faultOnNth(1, fault{loseReply: true, kill: true}, isCampaign)
	for _, x := range []struct {
		name string
		hook func(*api.Request) fault
		want time.Duration
	}{
		{"a cell that knows", nil, asked},
		{"a cell that refuses", older, 0},
		{"nodes that disagree", func(r *api.Request) fault {
			if ft := lost(r); ft.kill {
				return ft
			}
			return older(r)
		}, asked},
	} {
		t.Run(x.name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				s := mustOpenSession(t, c)
				setHookOnAllNodes(f, x.hook)
				l := mustLead(t, s, "e", "", WithElectionDelay(asked))
				if l.Delay() != x.want {
					t.Errorf("the delay is %v, want %v", l.Delay(), x.want)
				}
				f.withLock(func() {
					if f.claimCount(s.ID()) != 1 || f.applied["campaign"] != 1 {
						t.Errorf("%d candidates stand, of %d that did", f.claimCount(s.ID()), f.applied["campaign"])
					}
				})
				if err := l.Resign(t.Context()); err != nil {
					t.Error(err)
				}
				if again := mustLead(t, s, "e", ""); again.Delay() != 0 {
					t.Errorf("without the option the delay is %v", again.Delay())
				}
			})
		})
	}
}

// TestElectionDelayIsTold: an election that is delayed says until when.
func TestElectionDelayIsTold(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	info := electionInfoOf(&api.ElectionInfo{DelayedMs: 1500}, now)
	if info.DelayedUntil == nil || !info.DelayedUntil.Equal(now.Add(1500*time.Millisecond)) {
		t.Errorf("delayed until %v", info.DelayedUntil)
	}
	if info := electionInfoOf(&api.ElectionInfo{}, now); info.DelayedUntil != nil {
		t.Errorf("without a delay it is delayed until %v", info.DelayedUntil)
	}
}

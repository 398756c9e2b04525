package sdk

import (
	"context"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestCampaignGetsRequestedLockDelayIfClusterSupportsIt checks that a candidate gets the lock delay that it requests, or no delay if
// the cell does not support delays. The campaign must create exactly one candidate, even if one node accepted it, the response was
// lost, and the next node does not know the new feature level yet.
func TestCampaignGetsRequestedLockDelayIfClusterSupportsIt(t *testing.T) {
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
		{"cell supports delays", nil, asked},
		{"cell rejects delays", older, 0},
		{"nodes disagree", func(r *api.Request) fault {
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
					t.Errorf("the leadership's lock delay is %v, want %v", l.Delay(), x.want)
				}
				f.withLock(func() {
					if f.claimCount(s.ID()) != 1 || f.applied["campaign"] != 1 {
						t.Errorf("got %d candidates from %d campaigns, want 1 from 1", f.claimCount(s.ID()), f.applied["campaign"])
					}
				})
				if err := l.Resign(t.Context()); err != nil {
					t.Error(err)
				}
				if again := mustLead(t, s, "e", ""); again.Delay() != 0 {
					t.Errorf("without WithElectionDelay, the leadership's lock delay is %v, want 0", again.Delay())
				}
			})
		})
	}
}

// TestCampaignWaitsForNewClusterToEnableLockDelays checks that a campaign keeps its lock delay if the cell enables delays a moment later.
func TestCampaignWaitsForNewClusterToEnableLockDelays(t *testing.T) {
	const asked = 1500 * time.Millisecond
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, enabledAt := mustOpenSession(t, c), time.Now().Add(newCellLevelTimeout*9/10)
		setHookOnAllNodes(f, func(r *api.Request) fault {
			if r.GetCampaign().GetLockDelayMs() != 0 && time.Now().Before(enabledAt) {
				return fault{refuse: &api.Error{Code: api.Code_NOT_ENABLED, Message: "n3 has not reported its version yet", Definite: true}}
			}
			return fault{}
		})
		if l := mustLead(t, s, "e", "", WithElectionDelay(asked)); l.Delay() != asked {
			t.Errorf("the leadership's lock delay is %v, want %v", l.Delay(), asked)
		}
	})
}

// TestCampaignKeepsItsTimeLimitsIfClusterRejectsLockDelays checks that waiting for a cell to enable lock delays stays within the caller's
// time limits.
func TestCampaignKeepsItsTimeLimitsIfClusterRejectsLockDelays(t *testing.T) {
	for _, wait := range []time.Duration{time.Millisecond, 500 * time.Millisecond, 5 * time.Second} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			s, began := mustOpenSession(t, c), time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), wait+time.Second)
			defer cancel()
			setHookOnAllNodes(f, func(r *api.Request) fault {
				q := r.GetCampaign()
				if q.GetLockDelayMs() != 0 {
					return fault{refuse: &api.Error{Code: api.Code_NOT_ENABLED, Definite: true}}
				}
				left := max(0, wait-time.Since(began)) + 10*time.Millisecond
				if got := durationFromMillis(q.GetWaitMs()); q != nil && (got == 0 || got > left) {
					t.Errorf("wait limit %v: after %v, the campaign's wait is %v, want above 0 and at most %v",
						wait, time.Since(began), got, left)
				}
				return fault{}
			})
			if _, err := s.Campaign(ctx, "e", nil, WithElectionDelay(time.Second), WithWait(wait)); err != nil {
				t.Errorf("Campaign with a wait limit of %v returned %v, want no error", wait, err)
			}
		})
	}
}

// TestElectionInfoReportsEndOfLockDelay checks that an election in its lock delay reports when the delay ends.
func TestElectionInfoReportsEndOfLockDelay(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	info := electionInfoOf(&api.ElectionInfo{DelayedMs: 1500}, now)
	if info.DelayedUntil == nil || !info.DelayedUntil.Equal(now.Add(1500*time.Millisecond)) {
		t.Errorf("DelayedUntil is %v, want 1.5s after %v", info.DelayedUntil, now)
	}
	if info := electionInfoOf(&api.ElectionInfo{}, now); info.DelayedUntil != nil {
		t.Errorf("without a delay, DelayedUntil is %v, want nil", info.DelayedUntil)
	}
}

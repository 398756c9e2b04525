package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestCampaignGetsRequestedLockDelay checks that a candidate gets the lock delay that it requests. The campaign must create exactly one
// candidate, even if a response is lost.
func TestCampaignGetsRequestedLockDelay(t *testing.T) {
	const asked = 1500 * time.Millisecond
	for _, x := range []struct {
		name string
		hook func(*api.Request) fault
	}{
		{"no fault", nil},
		{"lost response", faultOnNth(1, fault{loseReply: true, kill: true}, isCampaign)},
	} {
		t.Run(x.name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				s := mustOpenSession(t, c)
				setHookOnAllNodes(f, x.hook)
				l := mustLead(t, s, "e", "", WithElectionDelay(asked))
				if want := DefaultLockDelay + asked; l.Delay() != want {
					t.Errorf("the leadership's lock delay is %v, want %v", l.Delay(), want)
				}
				f.withLock(func() {
					if f.claimCount(s.ID()) != 1 || f.applied["campaign"] != 1 {
						t.Errorf("got %d candidates from %d campaigns, want 1 from 1", f.claimCount(s.ID()), f.applied["campaign"])
					}
				})
				if err := l.Resign(t.Context()); err != nil {
					t.Error(err)
				}
				if again := mustLead(t, s, "e", ""); again.Delay() != DefaultLockDelay {
					t.Errorf("without WithElectionDelay, the leadership's lock delay is %v, want %v", again.Delay(), DefaultLockDelay)
				}
			})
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

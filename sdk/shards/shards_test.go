package shards_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestJoinMovesOnlyShardsAssignedToNewWorker(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.threeWorkers()
		d := f.join("d", 6)
		f.expectShares(time.Second, "a=2 b=2 c=1 d=1")
		f.expectStarts(f.shardsOf(d))
		f.expectLog("gave up: it moves to worker")
		f.expectLog("it is part of this worker's share")
	})
}

func TestWorkersThatStartTogetherStartEachShardOnce(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		for _, name := range []string{"a", "b", "c", "d"} {
			f.join(name, 8)
			time.Sleep(600 * time.Millisecond)
		}
		f.expectShares(0, "a=2 b=2 c=2 d=2")
		f.expectShares(time.Minute, "a=2 b=2 c=2 d=2")
		f.expectStarts([]int{0, 1, 2, 3, 4, 5, 6, 7})
	})
}

func TestWorkerJoinsDuringLockDelayOfLostWorker(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, _, _ := f.threeWorkers()
		f.cutOff(a, true)
		f.expectShares(ttl+time.Second, "b=2 c=2")
		f.join("d", 6)
		time.Sleep(time.Second)
		if joins := strings.Count(f.logged(), "joined as worker"); joins != 4 {
			t.Errorf("%d workers have joined before the end of the lock delay, want 4", joins)
		}
		f.expectShares(lockDelay+time.Second, "b=2 c=2 d=2")
	})
}

func TestOnlyShardsOfStoppedWorkerAreReassigned(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, _, _ := f.threeWorkers()
		moved := f.shardsOf(a)
		a.stop()
		f.expectShares(100*time.Millisecond, "b=3 c=3")
		f.expectStarts(moved)
	})
}

func TestOnlyShardsOfCrashedWorkerAreReassigned(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		_, b, _ := f.threeWorkers()
		moved := f.shardsOf(b)
		f.cutOff(b, true)
		f.expectShares(ttl+time.Second, "a=2 c=2")
		f.expectShares(lockDelay, "a=3 c=3")
		f.expectStarts(moved)

		f.cutOff(b, false)
		f.expectShares(10*time.Second, "a=2 b=2 c=2")
	})
}

func TestIdleWorkersSendNoReadsWatchesOrCampaigns(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.threeWorkers()
		requests := func() int {
			return len(memcell.Asked[*api.RangeRequest](f.node)) + len(memcell.Asked[*api.CampaignRequest](f.node)) +
				len(memcell.Asked[*api.WatchRequest](f.node)) + len(memcell.Asked[*api.WatchContentionRequest](f.node))
		}
		before := requests()
		f.expectShares(time.Minute, "a=2 b=2 c=2")
		if got := requests() - before; got != 0 {
			t.Errorf("the idle workers sent %d reads, watches and campaigns, want none", got)
		}
	})
}

func TestSurplusWorkersStandByUntilShardIsFree(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a", 2)
		f.join("b", 2)
		f.join("c", 2)
		f.expectShares(2*time.Second, "a=1 b=1")
		f.expectLog("standing by")
		a.stop()
		f.expectShares(2*time.Second, "b=1 c=1")
	})
}

func TestWorkerWithDifferentShardCountWaitsForOldWorkersToLeave(t *testing.T) {
	for _, isResized := range []bool{false, true} {
		for _, isCrash := range []bool{false, true} {
			t.Run(fmt.Sprintf("resized=%v,crash=%v", isResized, isCrash), func(t *testing.T) {
				withFleet(t, func(t *testing.T, f *fleet) {
					a := f.join("a", 6)
					if isResized {
						if _, err := a.client.ResizeSemaphore(t.Context(), group+"/workers", 8, ""); err != nil {
							t.Fatal(err)
						}
					}
					f.join("b", 8)
					f.expectShares(10*time.Second, "a=6")
					f.expectLog("orders/workers is in use with a number of shards other than 8")
					if isCrash {
						f.cutOff(a, true)
					} else {
						a.stop()
					}
					f.expectShares(ttl+lockDelay+3*time.Second, "b=8")
				})
			})
		}
	}
}

func TestWorkerWhoseWorkReturnsWithoutErrorBacksOffAndTakesShardBack(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.join("a", 2)
		f.expectShares(startDelay, "a=2")
		f.takeStarts()
		brief := f.start(&worker{name: "brief", count: 2, earlyEnd: &earlyEnd{}})
		f.expectShares(3500*time.Millisecond, "a=2")
		f.expectLog("gave up: its work has ended (no error); leaving it to others for 4s")
		f.expectLog("it had no owner")

		f.expectShares(200*time.Second, "a=2")
		brief.stop()
		var pauses []time.Duration
		for i := range len(brief.calls) - 1 {
			pauses = append(pauses, (brief.calls[i+1].Sub(brief.calls[i])-stopTime).Round(time.Second)/time.Second)
		}
		if want := []time.Duration{4, 8, 16, 32, 60, 60}; !slices.Equal(pauses, want) {
			t.Errorf("the pauses between the brief worker's attempts are %d seconds, want %d seconds", pauses, want)
		}
		if starts := slices.Compact(f.takeStarts()); len(starts) != 1 {
			t.Errorf("the restarted shards are %v, want exactly one shard, the one assigned to the brief worker", starts)
		}
	})
}

func TestWorkerOverItsQuotaKeepsNoShard(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		memcell.On(f.node, func(q *api.CampaignRequest) memcell.Fault {
			if string(q.GetValue()) == "limited" {
				return memcell.Reject(api.Code_LIMIT_REACHED, "the quota is exhausted")
			}
			return memcell.Fault{}
		})
		f.join("limited", 4)
		f.join("a", 4)
		f.expectShares(startDelay+3*time.Second, "a=4")
		f.expectLog("cannot campaign")
		f.takeStarts()
		f.expectShares(30*time.Second, "a=4")
		f.expectStarts(nil)
	})
}

func TestPreemptedShardReturnsToWorkerAfterPreemptorResigns(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		_, b, _ := f.threeWorkers()
		shard := f.shardsOf(b)[0]
		session, err := f.dial(&worker{}).NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		repair, err := session.Campaign(t.Context(), fmt.Sprint(group, "/", shard), nil, sdk.WithPriority(1), sdk.WithPreemption())
		if err != nil {
			t.Fatal(err)
		}
		f.expectShares(10*time.Second, "a=2 b=1 c=2")
		if err := repair.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.expectShares(0, "a=2 b=2 c=2")
		f.expectStarts([]int{shard})
	})
}

func TestWorkerStopsAllShardsWhenItLosesSemaphorePermit(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.join("a", 3)
		f.expectShares(startDelay, "a=3")
		f.node.Break(group + "/workers")
		f.expectShares(time.Second, "")
		f.expectShares(lockDelay+startDelay, "a=3")
	})
}

func TestShortOutageReassignsNoShard(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.threeWorkers()
		f.node.Down(true)
		time.Sleep(500 * time.Millisecond)
		f.node.Down(false)
		f.expectShares(10*time.Second, "a=2 b=2 c=2")
		f.expectStarts(nil)
		f.join("d", 6)
		f.expectShares(time.Second, "a=2 b=2 c=1 d=1")
	})
}

func TestWorkersStopShardsInLongOutageAndResumeAfterwards(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.threeWorkers()
		f.node.Down(true)
		f.expectShares(2*ttl, "")
		f.node.Down(false)
		f.expectShares(15*time.Second, "a=2 b=2 c=2")
	})
}

func TestLeadFailsOnInvalidArgumentsAndDeniedPermission(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		client := f.dial(&worker{})
		idle := func(ctx context.Context, _ int, _ sdk.Token) error {
			<-ctx.Done()
			return nil
		}
		for _, c := range []struct {
			name   string
			count  int
			option shards.Option
			want   string
		}{
			{"a", 1, shards.WithValue(nil), "deadline exceeded"},
			{"a", 0, shards.WithValue(nil), "between 1 and 1024, got 0"},
			{"a", 1025, shards.WithValue(nil), "between 1 and 1024, got 1025"},
			{"", 1, shards.WithValue(nil), "it is empty"},
			{"a/", 1, shards.WithValue(nil), "must not end in a slash"},
			{strings.Repeat("a", 505), 1, shards.WithValue(nil), "at most 504 bytes"},
			{"a", 1, shards.WithValue(make([]byte, sdk.MaxValue+1)), "the value must be at most"},
			{"a", 1, shards.WithTTL(time.Millisecond), "1ms"},
			{"a", 1, shards.WithLockDelay(-time.Second), "lock delay"},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := shards.Lead(ctx, client, c.name, c.count, idle, c.option, shards.WithLogger(slog.New(slog.DiscardHandler)))
			cancel()
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("Lead(%.20q, %d shards) returned the error %v, want an error that contains %q", c.name, c.count, err, c.want)
			}
		}
		memcell.On(f.node, func(*api.AcquireRequest) memcell.Fault { return memcell.Reject(api.Code_PERMISSION_DENIED, "no") })
		if err := shards.Lead(t.Context(), client, "a", 1, idle); !errors.Is(err, sdk.ErrPermissionDenied) {
			t.Errorf("without a permission, Lead returned %v, want ErrPermissionDenied", err)
		}
	})
}

package shards_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
	"github.com/conch-lock/conch/testkit/memcell"
)

func failsAfter(d time.Duration) *earlyEnd {
	return &earlyEnd{after: d, err: errors.New("the disk is full")}
}

func (f *fleet) repair(workers ...*worker) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range workers {
		w.earlyEnd = nil
	}
}

// expectProgress lets d pass, and checks that healthy workers run each shard for four fifths of that time.
func (f *fleet) expectProgress(shards int, d time.Duration) {
	f.t.Helper()
	worked := make([]time.Duration, shards)
	for range d / time.Second {
		time.Sleep(time.Second)
		f.mu.Lock()
		for shard := range f.owners {
			worked[shard] += time.Second
		}
		f.mu.Unlock()
	}
	if slices.Min(worked) < d*4/5 {
		f.t.Errorf("within %v the shards made progress for %v, want four fifths of that time for each", d, worked)
	}
}

func TestFailingWorkStaysOnHealthyWorkersUntilItIsRepaired(t *testing.T) {
	for _, after := range []time.Duration{0, 20 * time.Second, 35 * time.Second} {
		for _, broken := range []int{1, 2} {
			t.Run(fmt.Sprintf("after=%v,broken=%d", after, broken), func(t *testing.T) {
				withFleet(t, func(t *testing.T, f *fleet) {
					for i, name := range []string{"a", "b", "c"} {
						w := &worker{name: name, count: 6}
						if i < broken {
							w.earlyEnd = failsAfter(after)
						}
						f.start(w)
					}
					time.Sleep(startDelay + after)
					f.expectProgress(6, 10*time.Minute)
					f.expectLog("(the disk is full); leaving it to others for 4s, and not taking it from another worker for 8m0s")
					f.repair(f.workers...)
					f.expectShares(10*time.Minute, "a=2 b=2 c=2")
				})
			})
		}
	}
}

func TestOnlyRepairedWorkerGetsAllShardsAfterAllHaveFailed(t *testing.T) {
	for repaired, name := range []string{"a", "b", "c"} {
		withFleet(t, func(t *testing.T, f *fleet) {
			for _, name := range []string{"a", "b", "c"} {
				f.start(&worker{name: name, count: 6, earlyEnd: failsAfter(35 * time.Second)})
			}
			time.Sleep(3 * time.Minute)
			f.repair(f.workers[repaired])
			f.expectShares(2*time.Minute, name+"=6")
		})
	}
}

func TestShardThatFailsEverywhereDoesNotStopRebalancing(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		poisoned := &earlyEnd{err: errors.New("a bad record"), shards: []int{7}}
		f.start(&worker{name: "a", count: 8, earlyEnd: poisoned})
		b := f.start(&worker{name: "b", count: 8, earlyEnd: poisoned})
		f.expectShares(time.Minute, "a=4 b=3")
		f.cutOff(b, true)
		f.expectShares(time.Minute, "a=7")
		f.cutOff(b, false)
		f.expectShares(time.Minute, "a=4 b=3")
	})
}

func TestFailingWorkersMakeWayForStandby(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(&worker{name: "a", count: 1, earlyEnd: failsAfter(0)})
		f.start(&worker{name: "b", count: 1, earlyEnd: failsAfter(0)})
		f.expectShares(time.Minute, "")
		if joins := strings.Count(f.logged(), "joined as"); joins > 12 {
			t.Errorf("two failing workers joined %d times in a minute, want at most 12", joins)
		}
		f.join("healthy", 1)
		f.expectShares(5*time.Second, "healthy=1")
		f.expectLog("its work has failed, and another worker stands by")
	})
}

func TestWorkerReportsFailureWithoutItsMessageAndMoveAsNoSuccess(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(&worker{name: "a", count: 1, earlyEnd: failsAfter(time.Second)})
		b := f.join("b", 1)
		f.expectShares(2*time.Second, "b=1")
		b.stop()
		var reasons []string
		for _, q := range memcell.Asked[*api.ResignRequest](f.node) {
			reasons = append(reasons, q.GetReason())
		}
		if want := []string{"failed: the function returned an error", "stopped"}; !slices.Equal(reasons, want) {
			t.Errorf("the workers resigned with the reasons %q, want %q", reasons, want)
		}
	})
}

// runtime.Goexit runs the same deferred calls as a panic, which would end the test's process.
func TestPanicOfWorkIsReportedAsFailure(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		client := f.dial(&worker{})
		defer client.Close()
		_ = shards.Lead(ctx, client, group, 1, func(context.Context, int, sdk.Token) error {
			cancel()
			runtime.Goexit()
			return nil
		})
		const want = "failed: the function panicked"
		if got := memcell.Asked[*api.ResignRequest](f.node); len(got) != 1 || got[0].GetReason() != want {
			t.Errorf("the worker sent the resignations %v, want one with the reason %q", got, want)
		}
	})
}

func TestWorkThatDoesNotReturnWhenItsShardShouldMoveIsLogged(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(&worker{name: "a", count: 2, stopTime: time.Minute})
		f.expectShares(startDelay, "a=2")
		f.join("b", 2)
		f.expectShares(3*time.Minute, "a=1 b=1")
		f.expectLog("its work has not returned 13s after the request to stop (it moves to worker")
		if got := strings.Count(f.logged(), "has not returned"); got != 2 {
			t.Errorf("work that needs a minute to stop caused %d warnings, want 2", got)
		}
	})
}

func TestWorkerThatCannotConnectRepeatsItsWarning(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a", 1)
		f.cutOff(a, true)
		f.expectShares(2*time.Minute, "")
		if got := strings.Count(f.logged(), "waiting to join"); got < 2 || got > 4 {
			t.Errorf("two minutes without a connection caused %d warnings, want 2 to 4", got)
		}
		f.cutOff(a, false)
		f.expectShares(15*time.Second, "a=1")
	})
}

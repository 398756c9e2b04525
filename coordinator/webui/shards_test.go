package webui

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/bubble"
)

// clientWarnings returns the warnings about locks and elections.
func (s *pageHarness) clientWarnings(part *Part) (list []string) {
	for _, l := range s.Warnings(s.t.Context(), part) {
		if l.GetWhat() != "node" {
			list = append(list, l.GetWhat()+" "+l.GetName()+": "+l.GetText())
		}
	}
	return list
}

func (s *pageHarness) expectWarnings(part *Part, want ...string) {
	s.t.Helper()
	if got := s.clientWarnings(part); !slices.Equal(got, want) {
		s.t.Errorf("the warnings are %q, want %q", got, want)
	}
}

func permitOp(sequence int, labels sessions.Labels) *machine.Acquire {
	op := acquireOp(1, sequence, "orders/workers")
	op.Labels, op.Items[0].Mode, op.Items[0].Permits, op.Items[0].Capacity = labels, locks.Permits, 1, 3
	return op
}

func shardOp(session, sequence, shard int) *machine.Campaign {
	request := machine.Request{Session: sessions.ID(session), Sequence: sessions.Sequence(sequence)}
	return &machine.Campaign{Request: request, Name: locks.Name(fmt.Sprint("orders/", shard))}
}

var threeShards = sessions.Labels{{Key: "shards", Value: "3"}}

func TestShardsWithoutOwnerCauseOneWarning(t *testing.T) {
	const hint = ": see the workers' logs, and conch elections ls orders/"
	s := newPageHarness(t)
	s.applyOpsAt(yesterday(), permitOp(1, threeShards), shardOp(1, 2, 0))
	s.expectWarnings(nil, "lost orders/1: 2 of 3 shards have no owner, such as orders/1"+hint)

	none := Among{Has: func(string) bool { return false }}
	s.expectWarnings(&Part{Locks: none, Elections: none, Sessions: none})

	s.applyOpsAt(yesterday(), shardOp(1, 3, 1), shardOp(2, 1, 2))
	s.expectWarnings(nil)

	s.applyOpsAt(time.Now().Add(-time.Minute), &machine.EndSession{Session: 2, Why: locks.Ended, Force: true})
	s.expectWarnings(nil, "lost orders/2: shard orders/2 has no owner"+hint)

	s.applyOps(shardOp(1, 4, 2))
	s.expectWarnings(nil)
}

func TestShardWhoseOwnersKeepResigningCausesWarning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // The store's background goroutine ends at its next tick.
		s := newPageHarness(t)
		s.applyOps(permitOp(1, threeShards), shardOp(1, 2, 0), shardOp(1, 3, 1))
		lead := func(round int, d time.Duration) {
			s.applyOps(shardOp(2, 2*round+1, 2))
			time.Sleep(d)
			request := machine.Request{Session: 2, Sequence: sessions.Sequence(2*round + 2)}
			s.applyOps(&machine.Resign{Request: request, Name: "orders/2", Token: locks.Token(4 + round)})
			time.Sleep(time.Second)
		}
		lead(0, time.Minute)
		lead(1, 100*time.Millisecond)
		s.expectWarnings(nil)
		lead(2, 100*time.Millisecond)
		s.expectWarnings(nil, "lost orders/2: shard orders/2 has no owner: see the workers' logs, and conch elections ls orders/")
	})
}

func TestShardWorkerThatJustStartedCausesNoWarning(t *testing.T) {
	s := newPageHarness(t)
	s.applyOpsAt(time.Now().Add(time.Minute), permitOp(1, threeShards)) // A slow test stays within the grace time.
	s.expectWarnings(nil)
}

func TestShardWorkerPermitCausesNoLongHoldWarning(t *testing.T) {
	for _, c := range []struct {
		labels sessions.Labels
		want   []string
	}{{threeShards, nil}, {nil, []string{"held orders/workers: "}}} {
		s := newPageHarness(t)
		for i := range 3 {
			at := yesterday().Add(time.Duration(i) * time.Minute)
			s.applyOpsAt(at, permitOp(2*i+1, c.labels))
			request := machine.Request{Session: 1, Sequence: sessions.Sequence(2*i + 2)}
			s.applyOpsAt(at.Add(time.Minute), &machine.Release{Request: request, Name: "orders/workers", Token: locks.Token(i + 1)})
		}
		s.applyOpsAt(yesterday().Add(time.Hour), permitOp(7, c.labels), shardOp(1, 8, 0), shardOp(1, 9, 1), shardOp(1, 10, 2))
		s.expectWarnings(nil, c.want...)
	}
}

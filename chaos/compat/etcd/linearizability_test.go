package etcd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/testkit/cluster"
)

// recorder records the requests and responses of etcd clients.
type recorder struct {
	begin time.Time

	mu      sync.Mutex
	history check.History
}

func (r *recorder) now() check.Time { return time.Since(r.begin) }

// recordTxn sends a transaction and records it. After an error, the outcome is unknown.
func (r *recorder) recordTxn(ctx context.Context, who string, c *clientv3.Client, t check.Txn) *check.Result {
	o := check.Operation{Client: who, Kind: check.Keys, Txn: &t, Invoke: r.now(), Return: check.Forever, Outcome: check.Unknown}
	answer, err := c.Txn(ctx).If(toEtcdCompares(t.If)...).Then(toEtcdOps(t.Then)...).Else(toEtcdOps(t.Else)...).Commit()
	if err == nil {
		o.Return, o.Outcome, o.Revision = r.now(), check.Done, uint64(answer.Header.Revision)
		o.Result = &check.Result{Succeeded: answer.Succeeded}
		for _, x := range answer.Responses {
			o.Result.Results = append(o.Result.Results, resultOf(x))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Operations = append(r.history.Operations, o)
	return o.Result
}

// hasEnoughOperations reports whether the history is meaningful: it has many operations, and some have an unknown outcome.
func (r *recorder) hasEnoughOperations() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.history.Operations) >= 100 &&
		slices.ContainsFunc(r.history.Operations, func(o check.Operation) bool { return o.Outcome == check.Unknown })
}

func toEtcdCompares(list []check.Compare) (out []clientv3.Cmp) {
	for _, c := range list {
		out = append(out, clientv3.Compare(clientv3.ModRevision(c.Key), c.Is, int64(c.Number)))
	}
	return out
}

func toEtcdOps(list []check.KeyOp) (out []clientv3.Op) {
	for _, o := range list {
		switch o.Action {
		case check.Put:
			out = append(out, clientv3.OpPut(o.Key, o.Value))
		case check.Delete:
			out = append(out, clientv3.OpDelete(o.Key))
		default:
			out = append(out, clientv3.OpGet(o.Key))
		}
	}
	return out
}

func resultOf(x *etcdserverpb.ResponseOp) (out check.KeyResult) {
	for _, kv := range x.GetResponseRange().GetKvs() {
		out.Records = append(out.Records, recordOf(kv))
	}
	out.Deleted = int(x.GetResponseDeleteRange().GetDeleted())
	return out
}

func recordOf(kv *mvccpb.KeyValue) check.Record {
	return check.Record{
		Key:     string(kv.Key),
		Value:   string(kv.Value),
		Create:  uint64(kv.CreateRevision),
		Mod:     uint64(kv.ModRevision),
		Version: uint64(kv.Version),
	}
}

func changesOf(events []*clientv3.Event) (out []check.Change) {
	for _, e := range events {
		c := check.Change{
			Revision: uint64(e.Kv.ModRevision),
			Space:    check.SpaceKeys,
			Deleted:  e.Type == clientv3.EventTypeDelete,
			Record:   recordOf(e.Kv),
		}
		if e.PrevKv != nil {
			was := recordOf(e.PrevKv)
			c.Prev = &was
		}
		out = append(out, c)
	}
	return out
}

// runClient sends random transactions on a few keys until ctx ends.
func (r *recorder) runClient(ctx context.Context, t *testing.T, number int, endpoints []string) {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = c.Close() }()
	who, rng, seen := fmt.Sprint("c", number), rand.New(rand.NewPCG(uint64(number), 0)), map[string]uint64{}
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprint("k", rng.IntN(4))
		get := check.KeyOp{Action: check.Get, Key: key}
		put := check.KeyOp{Action: check.Put, Key: key, Value: fmt.Sprintf("%s-%d", who, n)} // The value is unique to this attempt.
		var txn check.Txn
		switch rng.IntN(6) {
		case 0, 1:
			txn.Then = []check.KeyOp{put}
		case 2:
			txn.Then = []check.KeyOp{{Action: check.Delete, Key: key}}
		case 3:
			txn.Then = []check.KeyOp{get}
		default: // This compare-and-swap fails if another client has written the key.
			txn = check.Txn{
				If:   []check.Compare{{Target: check.ModOf, Is: "=", Key: key, Number: seen[key]}},
				Then: []check.KeyOp{put},
				Else: []check.KeyOp{get},
			}
		}
		one, cancel := context.WithTimeout(ctx, 3*time.Second)
		result := r.recordTxn(one, who, c, txn)
		cancel()
		if result == nil {
			continue
		}
		for _, x := range result.Results {
			seen[key] = 0
			for _, record := range x.Records {
				seen[key] = record.Mod
			}
		}
	}
}

// recordWatch records the events of a watch on all keys, across reconnects.
func (r *recorder) recordWatch(t *testing.T, c *clientv3.Client, upto uint64) []check.Change {
	t.Helper()
	w := check.Watch{Name: fmt.Sprint("up to ", upto), Space: check.SpaceKeys, Key: "\x00", End: "\x00", From: 2, Prev: true, Upto: upto}
	var all []check.Change
	answers := c.Watch(timeoutContext(t), "", clientv3.WithPrefix(), clientv3.WithRev(2), clientv3.WithPrevKV())
	for last := uint64(0); last < upto; {
		answer := nextResponse(t, answers)
		if answer.Err() != nil {
			t.Fatalf("the watch failed after revision %d, want events up to revision %d: %v", last, upto, answer.Err())
		}
		changes := changesOf(answer.Events)
		last = changes[len(changes)-1].Revision
		w.Deliveries = append(w.Deliveries, check.Delivery{At: r.now(), Changes: changes, Revision: last})
		all = append(all, changes...)
	}
	r.history.Watches = append(r.history.Watches, w)
	return all
}

// disruptLeaders alternately kills and pauses the leader until ctx ends.
func disruptLeaders(ctx context.Context, t *testing.T, nodes *cluster.Cluster) {
	for round := 0; ctx.Err() == nil; round++ {
		leader, err := nodes.Leader(ctx)
		if err != nil {
			return // The context has ended.
		}
		if round%2 == 0 {
			err = leader.Kill()
		} else {
			err = leader.Signal(syscall.SIGSTOP)
		}
		if err != nil {
			t.Error(err)
			return
		}
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
		}
		if round%2 == 0 {
			err = leader.Start()
		} else {
			err = leader.Signal(syscall.SIGCONT)
		}
		if err != nil {
			t.Error(err)
			return
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

// TestTransactionsAreLinearizableWhileLeadersAreKilledOrPaused checks that the responses to etcd clients are linearizable while nodes are
// killed and paused.
func TestTransactionsAreLinearizableWhileLeadersAreKilledOrPaused(t *testing.T) {
	t.Parallel() // The test mostly waits.
	nodes := startOwnCluster(t, 3)
	r := &recorder{begin: time.Now()}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var all sync.WaitGroup
	all.Go(func() {
		for time.Since(r.begin) < 15*time.Second || (!r.hasEnoughOperations() && ctx.Err() == nil) { // A busy machine takes longer.
			time.Sleep(50 * time.Millisecond)
		}
		cancel()
	})
	all.Go(func() { disruptLeaders(ctx, t, nodes) })
	for i := range 8 {
		all.Go(func() { r.runClient(ctx, t, i, nodes.Endpoints()) })
	}
	all.Wait()
	healthy, stop := context.WithTimeout(t.Context(), waitTimeout)
	defer stop()
	if err := nodes.Healthy(healthy); err != nil {
		t.Fatal(err)
	}
	c := dialEtcd(t, nodes.Endpoints()...)
	// Every acknowledged request precedes this write. An abandoned request may still follow it, for example from a node that has
	// just been resumed, so the audit extends to the last revision that the watch delivers.
	last := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "last", "v")).Header.Revision
	put := &check.Txn{Then: []check.KeyOp{{Action: check.Put, Key: "last", Value: "v"}}}
	r.history.Operations = append(r.history.Operations, check.Operation{
		Client: "last", Kind: check.Keys, Txn: put, Invoke: r.now(), Return: r.now(), Outcome: check.Done, Revision: uint64(last),
		Result: &check.Result{Succeeded: true, Results: []check.KeyResult{{}}},
	})
	audit := r.recordWatch(t, c, uint64(last))
	r.history.Audit, r.history.AuditFrom, r.history.AuditTo = audit, 2, audit[len(audit)-1].Revision
	judged := check.RunAll(&r.history)
	for _, v := range judged.Violations[:min(len(judged.Violations), 10)] {
		t.Errorf("the consistency checker found a violation in the history, want none: %v", v)
	}
	t.Logf("%d operations, %d revisions", len(r.history.Operations), r.history.AuditTo)
	if !r.hasEnoughOperations() {
		unknown := 0
		for _, o := range r.history.Operations {
			if o.Outcome == check.Unknown {
				unknown++
			}
		}
		t.Errorf("the history has %d operations, %d of them with an unknown outcome, want at least 100 and at least 1",
			len(r.history.Operations), unknown)
	}
	if os.Getenv("KEEP_HISTORY") != "" && t.Failed() {
		file := must[*os.File](t)(os.Create(os.Getenv("KEEP_HISTORY")))
		defer func() { _ = file.Close() }()
		if err := r.history.Write(file); err != nil {
			t.Error(err)
		}
	}
}

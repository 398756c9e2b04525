package etcd

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/frontend/etcd/watching"
	"github.com/conch-lock/conch/frontend/etcd/watching/reader"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	seed = flag.Uint64("seed", 1, "first seed of TestRandomWatchClientsReceiveCorrectEvents")
	runs = flag.Int("runs", 0, "random clients of TestRandomWatchClientsReceiveCorrectEvents; 0 means the tier's default")
)

// TestRandomWatchClientsReceiveCorrectEvents runs random clients against a store, the node's watch hub and the stream logic,
// without a network. Watches fall behind, and large revisions arrive in parts.
func TestRandomWatchClientsReceiveCorrectEvents(t *testing.T) {
	count := 3
	if tier.Includes(tier.CI) {
		count = 15
	}
	for i := range uint64(cmp.Or(*runs, count)) {
		if err := reader.Run(*seed+i, 300, newDesk(t, *seed+i)); err != nil {
			t.Fatalf("the random client failed (reproduce with -seed %d -runs 1): %v", *seed+i, err)
		}
	}
}

// desk is a store with the watches of one client, which reads them slowly.
type desk struct {
	*rand.Rand
	t     *testing.T
	store *store.Store
	hub   *watch.Hub
	steps []func() // that the hub has still to do

	// Of the client's stream.
	set      *watch.Set
	watching *watching.Stream
	said     []*api.Response // by the hub
	bytes    int             // of these
	part     uint64          // the watch that has a part of a revision; 0: none
	asked    []*pb.WatchRequest
	sent     []*pb.WatchResponse
}

func newDesk(t *testing.T, seed uint64) *desk {
	d := &desk{Rand: rand.New(rand.NewPCG(seed, 2)), t: t, store: store.New(store.Options{})}
	now := time.Duration(0)
	d.hub = watch.NewHub(watch.Config{
		Store: func() *store.Store { return d.store },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue {
			return &api.KeyValue{
				Key:            []byte(r.Key),
				Value:          []byte(r.Value),
				CreateRevision: r.Create,
				ModRevision:    r.Mod,
				Version:        r.Version,
			}
		},
		Later: func(step func()) { d.steps = append(d.steps, step) },
		Now: func() time.Duration {
			now += time.Second
			return now
		},
		Delivered: func(int) {}, Lagging: func() {},
	})
	return d
}

// CanQueue implements [watch.Sink].
func (d *desk) CanQueue(bytes int) bool { return d.bytes == 0 || d.bytes+bytes <= 1<<20 }

// Push implements [watch.Sink]. What comes between the parts of a revision would have to be kept.
func (d *desk) Push(id uint64, r *api.WatchResponse) {
	if n := len(r.GetEvents()); n > 0 {
		if d.part != 0 && d.part != id {
			d.t.Errorf("events of watch %d were sent between the fragments of a revision for watch %d", id, d.part)
		}
		d.part = 0
		if r.GetEvents()[n-1].GetKv().GetModRevision() > r.GetRevision() {
			d.part = id
		}
	}
	d.say(&api.Response{Id: id, Result: &api.Response_Watch{Watch: r}})
}

// End implements [watch.Sink].
func (d *desk) End(id uint64, e *api.Error) {
	if d.part == id {
		d.part = 0
	}
	d.say(&api.Response{Id: id, Error: e})
}

func (d *desk) say(r *api.Response) {
	d.said = append(d.said, r)
	d.bytes += r.SizeVT()
	if d.bytes > 4<<20 {
		d.t.Errorf("%d bytes are queued for a slow client, want at most 4 MiB", d.bytes)
	}
}

// write carries out a transaction. The hub and the client's stream may do something, too.
func (d *desk) write(change func(tx *store.Tx)) int64 {
	tx := d.store.Begin()
	tx.BeginRevision(0)
	change(tx)
	tx.EndRevision()
	tx.Commit()
	d.hub.Changes(tx.Events())
	d.hub.Compacted()
	for range d.IntN(4) {
		d.turn()
	}
	return int64(d.store.Revision())
}

// Put implements [reader.Server].
func (d *desk) Put(keys []string, value string) int64 {
	return d.write(func(tx *store.Tx) {
		for _, k := range keys {
			if _, err := tx.Put(store.Keys, k, []byte(value), 0); err != nil {
				d.t.Fatal(err)
			}
		}
	})
}

// Delete implements [reader.Server].
func (d *desk) Delete(key, end string) int64 {
	return d.write(func(tx *store.Tx) {
		found, err := tx.Range(store.Query{Space: store.Keys, Key: key, End: end})
		if err != nil {
			d.t.Fatal(err)
		}
		for _, r := range found.Records {
			tx.Delete(store.Keys, r.Key)
		}
	})
}

// Compact implements [reader.Server].
func (d *desk) Compact(revision int64) {
	tx := d.store.Begin()
	if err := tx.Compact(uint64(revision)); err != nil {
		d.t.Fatal(err)
	}
	tx.Commit()
	d.hub.Compacted()
}

// Open implements [reader.Server].
func (d *desk) Open() {
	if d.set != nil {
		d.set.Close()
	}
	d.set, d.watching = d.hub.NewSet(d), watching.New()
	d.set.Steady = true
	d.said, d.bytes, d.part, d.asked, d.sent = nil, 0, 0, nil, nil
}

// Send implements [reader.Server].
func (d *desk) Send(q *pb.WatchRequest) { d.asked = append(d.asked, q) }

// Receive implements [reader.Server].
func (d *desk) Receive(bool) *pb.WatchResponse {
	for range 100 {
		if len(d.sent) > 0 {
			r := d.sent[0]
			d.sent = d.sent[1:]
			return proto.Clone(r).(*pb.WatchResponse)
		}
		d.turn()
	}
	return nil
}

// turn does one thing that has to be done. The stream waits while the client does not read.
func (d *desk) turn() {
	now := d.store.Revision()
	switch d.IntN(4) {
	case 0:
		if len(d.steps) > 0 {
			step := d.steps[0]
			d.steps = d.steps[1:]
			step()
		}
	case 1:
		if len(d.sent) == 0 && len(d.said) > 0 {
			n, heard := 1+d.IntN(min(len(d.said), 5)), []watching.Update(nil)
			for _, r := range d.said[:n] {
				d.bytes -= r.SizeVT()
				heard = append(heard, convertUpdate(r, d.store.Compacted(), (*api.Error).GetMessage))
			}
			d.said = d.said[n:]
			d.carryOut(d.watching.HandleUpdates(heard, now))
			d.set.CatchUp()
		}
	case 2:
		if len(d.sent) == 0 && len(d.asked) > 0 && !d.watching.Busy() {
			q := d.asked[0]
			d.asked = d.asked[1:]
			d.carryOut(d.watching.HandleRequest(q, now))
		}
	case 3:
		d.hub.Sweep(time.Duration(now) * time.Second)
	}
}

func (d *desk) carryOut(step watching.Step) {
	for _, number := range step.Stop {
		d.set.Cancel(number)
		if d.part == number {
			d.part = 0
		}
	}
	if s := step.Start; s != nil {
		if r, e := d.set.Start(s.Number, convertWatchRequest(s.Request)); e != nil {
			d.End(s.Number, e)
		} else {
			d.Push(s.Number, r)
		}
	}
	if step.Confirm {
		d.set.Confirm()
	}
	d.sent = append(d.sent, step.Responses...)
}

package reader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Server is the etcd-compatible server that [Run] tests. Nothing else may write to it during the run.
type Server interface {
	// Put sets keys in one transaction, and Delete deletes a range. Both return the new revision.
	Put(keys []string, value string) int64
	Delete(key, end string) int64
	Compact(revision int64)

	// Open replaces the current watch stream with a new one. Unread responses are lost.
	Open()
	Send(*pb.WatchRequest)
	// Receive returns the next response, or nil if none has arrived. If wait is set, it waits briefly for a response.
	Receive(wait bool) *pb.WatchResponse
}

// Sizes of the data that Run writes. A bulk write, together with its previous values, exceeds one watch response.
const (
	keyPrefixCount  = 3
	bulkWriteKeys   = 120
	largeValueBytes = 12 << 10
)

type simulation struct {
	*rand.Rand
	server        Server
	client        Client
	history       History
	writeCount    int
	emptyReceives int // consecutive receives that returned nothing
}

// Fault is a known bug of a server, which a run can be told to accept.
type Fault int

// Known bugs of etcd. They occur because etcd sends "created" responses on a different path than events and progress.
const (
	// PrevLacks means that events sent while a watch is being created may lack the previous value.
	PrevLacks Fault = iota
	// EarlierProgress means that a new watch gets a progress notification that predates its creation.
	EarlierProgress
	// EarlierEvents means that a watch gets events of an earlier watch with the same ID.
	EarlierEvents
	// Unfragmented means that events queued behind a "created" response are not fragmented, even if the watch allows fragments.
	Unfragmented
)

// Run simulates a client that creates and cancels watches, requests progress, reads slowly and reconnects, while keys are
// written and compacted. It returns an error if the client gets a wrong response, unless the fault is listed in accepted.
func Run(seed uint64, steps int, s Server, accepted ...Fault) error {
	r := &simulation{Rand: rand.New(rand.NewPCG(seed, 1)), server: s, client: Client{Accepted: accepted}}
	s.Open()
	r.client.Reconnect()
	r.put([]string{"0/0"}, 1)
	for i := range steps {
		if err := r.step(); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
	}
	if err := r.finish(); err != nil {
		return err
	}
	return r.client.Check(&r.history, r.history.Revision)
}

func (r *simulation) randomKey() string {
	return fmt.Sprintf("%d/%d", r.IntN(keyPrefixCount), r.IntN(4))
}

func (r *simulation) put(keys []string, size int) {
	r.writeCount++
	value := fmt.Sprint(r.writeCount, strings.Repeat(".", size))
	revision := r.server.Put(keys, value)
	for _, k := range keys {
		r.history.Put(revision, k, value)
	}
}

func (r *simulation) step() error {
	switch n := r.IntN(100); {
	case n < 30:
		r.put([]string{r.randomKey()}, 0)
	case n < 36:
		keys := make([]string, bulkWriteKeys)
		for i := range keys {
			keys[i] = fmt.Sprintf("%d/%03d", r.IntN(keyPrefixCount), i)
		}
		r.put(keys, largeValueBytes)
	case n < 40:
		key, end := "0", "9"
		if r.IntN(2) == 0 {
			key = fmt.Sprint(r.IntN(keyPrefixCount))
			end = key + "0" // "0" is the character after "/"
		}
		if len(r.history.keysInRange(key, end)) > 0 {
			r.history.Delete(r.server.Delete(key, end), key, end)
		}
	case n < 41 && r.history.Revision > r.history.Compacted+1:
		r.history.Compacted += 1 + r.Int64N(r.history.Revision-r.history.Compacted)
		r.server.Compact(r.history.Compacted)
	case n < 52:
		r.sendRequest(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r.randomWatch()}})
	case n < 56:
		if open := r.client.Open(); len(open) > 0 {
			if w := open[r.IntN(len(open))]; !w.Leaving { // do not cancel twice, because another watch may soon reuse the ID
				r.cancel(w.ID)
			}
		}
	case n < 62:
		r.requestProgress()
	case n < 63:
		r.server.Open()
		for _, q := range r.client.Reconnect() {
			r.server.Send(q)
		}
	default:
		for range r.IntN(8) {
			if err := r.receive(false); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *simulation) sendRequest(q *pb.WatchRequest) {
	r.client.RecordRequest(q)
	r.server.Send(q)
}

func (r *simulation) cancel(id int64) {
	r.sendRequest(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (r *simulation) requestProgress() {
	r.sendRequest(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// randomWatch returns a random create request.
func (r *simulation) randomWatch() *pb.WatchCreateRequest {
	key := r.randomKey()
	q := &pb.WatchCreateRequest{
		Key: []byte(key), PrevKv: r.IntN(2) == 0, Fragment: r.IntN(2) == 0, ProgressNotify: r.IntN(4) == 0,
	}
	switch r.IntN(5) {
	case 0:
		q.RangeEnd = []byte(r.randomKey()) // may be less than the key, which makes the range empty
	case 1:
		q.RangeEnd = []byte{0}
	case 2, 3:
		q.Key, q.RangeEnd = []byte(key[:2]), []byte(key[:1]+"0")
	}
	switch r.IntN(12) {
	case 0:
		q.StartRevision = r.history.Revision + 1 + r.Int64N(9)
	case 1:
		q.StartRevision = -1
	case 2, 3, 4, 5:
		q.StartRevision = 1 + r.Int64N(r.history.Revision)
	}
	if r.IntN(8) == 0 {
		q.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(r.IntN(2))}
	}
	if r.IntN(8) == 0 {
		q.WatchId = r.Int64N(6)
		if slices.Contains(r.client.Accepted, EarlierEvents) {
			r.writeCount++
			q.WatchId = int64(1000 + r.writeCount) // an ID that no earlier watch has used
		}
	}
	return q
}

func (r *simulation) receive(wait bool) error {
	a := r.server.Receive(wait)
	if a == nil {
		r.emptyReceives++
		return nil
	}
	r.emptyReceives = 0
	err := r.client.Take(a)
	for _, id := range r.client.Ended() {
		r.cancel(id)
	}
	return err
}

// maxEmptyReceives is how many receives in a row may return nothing while a response is expected.
const maxEmptyReceives = 1000

// finish reads responses until a progress notification confirms that the client has all events.
func (r *simulation) finish() error {
	r.sendRequest(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("last")}},
	})
	for r.emptyReceives = 0; len(r.client.pendingCreates) > 0 && r.emptyReceives < maxEmptyReceives; {
		if err := r.receive(true); err != nil {
			return err
		}
	}
	r.put([]string{"last"}, 1) // a new revision, so that watches that resumed at the next revision have started
	for _, w := range r.client.Open() {
		if w.Request.GetStartRevision() > r.history.Revision { // a watch reports no progress before its start revision
			r.cancel(w.ID)
		}
	}
	r.requestProgress()
	for r.emptyReceives = 0; r.client.Progress < r.history.Revision; {
		if r.emptyReceives == maxEmptyReceives {
			return fmt.Errorf("%d creations have no answer, and the last progress is that of revision %d, where %d is the newest",
				len(r.client.pendingCreates), r.client.Progress, r.history.Revision)
		}
		if err := r.receive(true); err != nil {
			return err
		}
		if r.emptyReceives > 0 { // etcd drops progress requests that arrive too early
			r.requestProgress()
		}
	}
	return nil
}

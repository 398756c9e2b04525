package reader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Server is what [Run] uses. It has no other writers.
type Server interface {
	// Put sets keys in one transaction and returns its revision, and Delete deletes those of a range.
	Put(keys []string, value string) int64
	Delete(key, end string) int64
	Compact(revision int64)

	// Open opens a stream of watches in place of the last one, whose responses are lost.
	Open()
	Send(*pb.WatchRequest)
	// Receive returns the next response, or nil if there is none yet. If wait is set it returns nil only after a while.
	Receive(wait bool) *pb.WatchResponse
}

// Bounds of what Run writes. A filled folder has more than a response may have, with the values before.
const (
	folders    = 3
	filled     = 120
	largeValue = 12 << 10
)

type run struct {
	*rand.Rand
	server  Server
	client  Client
	book    Book
	written int
	quiet   int // responses that did not come
}

// Fault is what a server is known to do wrong.
type Fault int

// Faults of etcd, where the answer to a creation takes another way than events and progress.
const (
	// PrevLacks: events that a watch gets while it begins may lack the value before.
	PrevLacks Fault = iota
	// EarlierProgress: a watch gets progress from before its creation, as if it had everything up to there.
	EarlierProgress
	// EarlierEvents: a watch gets events of an earlier one that had its id.
	EarlierEvents
	// Unfragmented: events that wait for the answer to a creation are sent whole, also to a watch with fragments.
	Unfragmented
)

// Run has a client open, cancel and ask watches, read them slowly and lose its connection, while keys are written and
// compacted. It returns an error if the client was not told the truth, but for faults that are accepted.
func Run(seed uint64, steps int, s Server, accepted ...Fault) error {
	r := &run{Rand: rand.New(rand.NewPCG(seed, 1)), server: s, client: Client{Accepted: accepted}}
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
	return r.client.Check(&r.book, r.book.Revision)
}

func (r *run) key() string { return fmt.Sprintf("%d/%d", r.IntN(folders), r.IntN(4)) }

func (r *run) put(keys []string, size int) {
	r.written++
	value := fmt.Sprint(r.written, strings.Repeat(".", size))
	revision := r.server.Put(keys, value)
	for _, k := range keys {
		r.book.Put(revision, k, value)
	}
}

func (r *run) step() error {
	switch n := r.IntN(100); {
	case n < 30:
		r.put([]string{r.key()}, 0)
	case n < 36:
		keys := make([]string, filled)
		for i := range keys {
			keys[i] = fmt.Sprintf("%d/%03d", r.IntN(folders), i)
		}
		r.put(keys, largeValue)
	case n < 40:
		key, end := "0", "9"
		if r.IntN(2) == 0 {
			key = fmt.Sprint(r.IntN(folders))
			end = key + "0" // behind the slash
		}
		if len(r.book.keys(key, end)) > 0 {
			r.book.Delete(r.server.Delete(key, end), key, end)
		}
	case n < 41 && r.book.Revision > r.book.Compacted+1:
		r.book.Compacted += 1 + r.Int64N(r.book.Revision-r.book.Compacted)
		r.server.Compact(r.book.Compacted)
	case n < 52:
		r.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r.watch()}})
	case n < 56:
		if open := r.client.Open(); len(open) > 0 {
			if w := open[r.IntN(len(open))]; !w.Leaving { // its id may be that of another watch soon
				r.cancel(w.ID)
			}
		}
	case n < 62:
		r.progress()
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

func (r *run) ask(q *pb.WatchRequest) {
	r.client.Ask(q)
	r.server.Send(q)
}

func (r *run) cancel(id int64) {
	r.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (r *run) progress() {
	r.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// watch is a random watch.
func (r *run) watch() *pb.WatchCreateRequest {
	key := r.key()
	q := &pb.WatchCreateRequest{
		Key: []byte(key), PrevKv: r.IntN(2) == 0, Fragment: r.IntN(2) == 0, ProgressNotify: r.IntN(4) == 0,
	}
	switch r.IntN(5) {
	case 0:
		q.RangeEnd = []byte(r.key()) // may be before the key
	case 1:
		q.RangeEnd = []byte{0}
	case 2, 3:
		q.Key, q.RangeEnd = []byte(key[:2]), []byte(key[:1]+"0")
	}
	switch r.IntN(12) {
	case 0:
		q.StartRevision = r.book.Revision + 1 + r.Int64N(9)
	case 1:
		q.StartRevision = -1
	case 2, 3, 4, 5:
		q.StartRevision = 1 + r.Int64N(r.book.Revision)
	}
	if r.IntN(8) == 0 {
		q.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(r.IntN(2))}
	}
	if r.IntN(8) == 0 {
		if q.WatchId = r.Int64N(6); slices.Contains(r.client.Accepted, EarlierEvents) {
			r.written++
			q.WatchId = int64(1000 + r.written) // that no other one had
		}
	}
	return q
}

func (r *run) receive(wait bool) error {
	a := r.server.Receive(wait)
	if a == nil {
		r.quiet++
		return nil
	}
	r.quiet = 0
	err := r.client.Take(a)
	for _, id := range r.client.Ended() {
		r.cancel(id)
	}
	return err
}

// mostQuiet is for how many times nothing may come when something is due.
const mostQuiet = 1000

// finish reads until the client knows that it has everything.
func (r *run) finish() error {
	r.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("last")}}})
	for r.quiet = 0; len(r.client.creations) > 0 && r.quiet < mostQuiet; {
		if err := r.receive(true); err != nil {
			return err
		}
	}
	r.put([]string{"last"}, 1) // those that have gone on from the next revision begin with it
	for _, w := range r.client.Open() {
		if w.Request.GetStartRevision() > r.book.Revision { // there is no progress before
			r.cancel(w.ID)
		}
	}
	r.progress()
	for r.quiet = 0; r.client.Progress < r.book.Revision; {
		if r.quiet == mostQuiet {
			return fmt.Errorf("%d creations have no answer, and the last progress is that of revision %d, where %d is the newest",
				len(r.client.creations), r.client.Progress, r.book.Revision)
		}
		if err := r.receive(true); err != nil {
			return err
		}
		if r.quiet > 0 { // etcd forgets requests that come too early
			r.progress()
		}
	}
	return nil
}

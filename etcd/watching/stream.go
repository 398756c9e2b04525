package watching

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// maxRevision is how many bytes of one revision are put together for a watch without fragments.
const maxRevision = 64 << 20

// maxResponse is how many bytes of events a response has, but for one event, and for one revision without fragments. Clients
// ask for fragments because their messages have a limit, which they have chosen by the size of etcd's largest request.
const maxResponse = 1 << 20

// eventExtra is what an event takes at most besides its keys and values.
const eventExtra = 128

// maxEnded is how many ids stay taken after their watches have ended.
const maxEnded = 16_384

// noWatch is the id in responses that belong to no watch, or to all of a stream.
const noWatch = -1

// Why a watch is refused or ends. Clients compare the first ones, which are in etcd's words.
const (
	compacted  = "etcdserver: mvcc: required revision has been compacted"
	takenID    = "mvcc: duplicate watch ID provided on the WatchStream"
	emptyRange = "mvcc: watcher range is empty"
)

var longRevision = fmt.Sprintf(
	"conch: a revision's events exceed the limit of %d MiB for an unfragmented watch: enable fragments, or watch fewer keys", maxRevision>>20)

// Stream is the watches of one client.
type Stream struct {
	byID     map[int64]*watch
	byNumber map[uint64]*watch
	ended    map[int64]bool // ids of watches that the cell has ended: clients cancel them, too, which must not end another one
	nextID   int64
	number   uint64 // of the last watch

	creating *watch  // the cell has not answered whether it has begun
	midway   *watch  // the client has some fragments of a revision, and waits for the others
	aside    []Heard // about other watches meanwhile
	ready    []*watch
	held     int
}

// New returns a stream without watches.
func New() *Stream {
	return &Stream{byID: map[int64]*watch{}, byNumber: map[uint64]*watch{}, ended: map[int64]bool{}}
}

// watch is one watch of a stream.
type watch struct {
	id        int64  // for the client
	number    uint64 // for the cell
	fragments bool   // a revision may come in parts
	present   bool   // it begins with what comes next

	events []*mvccpb.Event // that the client was not sent yet
	whole  int             // how many of them are of revisions that have come as a whole
	upTo   uint64          // the watch has everything up to here
	held   int             // bytes of a revision that has not come as a whole
}

// Start asks the cell for a watch.
type Start struct {
	Number  uint64
	Request *pb.WatchCreateRequest
}

// Step is what follows from a request or an answer.
type Step struct {
	Tell    []*pb.WatchResponse // for the client, in this order; the headers have nothing but the revision
	Start   *Start              // a watch that the cell has to begin; nil: none
	Stop    []uint64            // the numbers of watches that it has to end
	Confirm bool                // it has to tell up to where all watches are complete
}

func (out *Step) tell(revision uint64, r *pb.WatchResponse) {
	r.Header = &pb.ResponseHeader{Revision: int64(revision)}
	out.Tell = append(out.Tell, r)
}

// Busy reports whether the next request of the client has to wait for what the cell says.
func (s *Stream) Busy() bool { return s.creating != nil || s.midway != nil }

// Held is how many bytes wait for the rest of their revisions.
func (s *Stream) Held() int { return s.held }

// Ask carries out a request of the client. The newest revision of the node is now. The stream must not be busy.
func (s *Stream) Ask(r *pb.WatchRequest, now uint64) (out Step) {
	switch r := r.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		s.create(&out, r.CreateRequest, now)
	case *pb.WatchRequest_CancelRequest:
		id := r.CancelRequest.GetWatchId()
		if !s.taken(id) {
			return out // as etcd does
		}
		if w := s.byID[id]; w != nil {
			s.forget(w)
			out.Stop = append(out.Stop, w.number)
		}
		delete(s.ended, id)
		out.tell(now, &pb.WatchResponse{WatchId: id, Canceled: true})
	case *pb.WatchRequest_ProgressRequest:
		out.Confirm = true
	}
	return out
}

// create begins a watch, unless it is refused here.
func (s *Stream) create(out *Step, r *pb.WatchCreateRequest, now uint64) {
	if len(r.GetKey()) == 0 {
		r.Key = []byte{0} // the first one that there can be
	}
	refuse := func(reason string) {
		out.tell(now, &pb.WatchResponse{WatchId: noWatch, Created: true, Canceled: true, CancelReason: reason})
	}
	id, end := r.GetWatchId(), r.GetRangeEnd()
	toEnd := len(end) == 1 && end[0] == 0
	switch {
	case r.GetStartRevision() < 0:
		refuse(compacted)
		return
	case len(end) > 0 && !toEnd && bytes.Compare(r.Key, end) >= 0:
		refuse(emptyRange)
		return
	case id == 0:
		for s.taken(s.nextID) {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	case s.taken(id):
		refuse(takenID)
		return
	}
	s.number++
	w := &watch{id: id, number: s.number, fragments: r.GetFragment(), present: r.GetStartRevision() == 0}
	s.byID[id], s.byNumber[w.number] = w, w
	s.creating = w
	out.Start = &Start{Number: w.number, Request: r}
}

func (s *Stream) taken(id int64) bool { return s.byID[id] != nil || s.ended[id] }

func (s *Stream) forget(w *watch) {
	delete(s.byID, w.id)
	delete(s.byNumber, w.number)
	s.held -= w.held
	w.events, w.whole, w.held = nil, 0, 0
	if s.creating == w {
		s.creating = nil
	}
	if s.midway == w {
		s.midway = nil
	}
}

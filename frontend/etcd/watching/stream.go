package watching

import (
	"bytes"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// maxRevisionBytes limits the buffered events of one revision for a watch that does not allow fragments.
const maxRevisionBytes = 64 << 20

// maxResponseBytes limits the events in one response. A single event, or a revision that must not be fragmented, may exceed the
// limit. Clients enable fragments because they have a message size limit, which is based on etcd's largest request.
const maxResponseBytes = 1 << 20

// eventOverheadBytes is the maximum encoded size of an event without its keys and values.
const eventOverheadBytes = 128

// maxEndedIDs limits how many IDs of ended watches stay reserved.
const maxEndedIDs = 16_384

// noWatchID is the watch ID in a response that belongs to no watch, or to all watches of a stream.
const noWatchID = -1

// Reasons for rejecting a watch. The texts are etcd's, because clients compare them.
const (
	reasonCompacted   = "etcdserver: mvcc: required revision has been compacted"
	reasonDuplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
	reasonEmptyRange  = "mvcc: watcher range is empty"
)

// reasonRevisionTooLarge returns the reason for ending a watch whose buffered events exceed limit bytes.
func reasonRevisionTooLarge(limit int) string {
	return fmt.Sprintf(
		"conch: a revision's events exceed the limit of %d MiB for an unfragmented watch: enable fragments, or watch fewer keys", limit>>20)
}

// Stream is the state of all watches on one client stream.
type Stream struct {
	byID       map[int64]*watch
	byNumber   map[uint64]*watch
	endedIDs   map[int64]bool // watches that the cell ended; the IDs stay reserved, so that the client's late cancel cannot hit a new watch
	nextID     int64
	lastNumber uint64 // the cell watch ID that was assigned last

	pendingCreate   *watch   // the watch whose creation the cell has not confirmed yet
	fragmenting     *watch   // the watch that has sent only some fragments of a revision
	deferredUpdates []Update // updates for other watches, held back until the last fragment is sent
	pendingFlush    []*watch
	bufferedBytes   int
	memoryLimit     int // in bytes; see LimitMemory
	bufferLimit     int // in bytes; see LimitBuffer
}

// New returns a stream without watches.
func New() *Stream {
	return &Stream{
		byID: map[int64]*watch{}, byNumber: map[uint64]*watch{}, endedIDs: map[int64]bool{},
		memoryLimit: math.MaxInt, bufferLimit: math.MaxInt,
	}
}

// LimitMemory sets how many bytes the events of an unfragmented revision may take, together with their encoded copy.
func (s *Stream) LimitMemory(bytes int) { s.memoryLimit = bytes }

// LimitBuffer sets how many encoded bytes of incomplete revisions all watches of the stream may buffer together.
func (s *Stream) LimitBuffer(bytes int) { s.bufferLimit = bytes }

// revisionLimit returns how many encoded bytes of an incomplete revision a watch may buffer.
func (s *Stream) revisionLimit(w *watch) int {
	const decodedEventBytes = 256 // the memory of an event without its keys and values
	fitsMemory := (s.memoryLimit - len(w.unsentEvents)*decodedEventBytes) / 2
	fitsBuffer := s.bufferLimit - (s.bufferedBytes - w.bufferedBytes)
	return max(maxResponseBytes, min(maxRevisionBytes, fitsMemory, fitsBuffer))
}

// watch is one watch of a stream.
type watch struct {
	id              int64 // the watch ID that the client sees
	cellWatchID     uint64
	allowsFragments bool // the events of one revision may be split across responses
	startsAtCurrent bool // the client gave no start revision

	unsentEvents     []*mvccpb.Event
	sendableEvents   int    // how many of unsentEvents belong to complete revisions
	completeRevision uint64 // the cell has delivered all events up to this revision
	bufferedBytes    int    // size of the buffered events of an incomplete revision
}

// Start is a request to create a watch in the cell.
type Start struct {
	Number  uint64
	Request *pb.WatchCreateRequest
}

// Step holds the messages to send after a client request or an update from the cell.
type Step struct {
	Responses []*pb.WatchResponse // responses for the client, in order; their headers contain only the revision
	Start     *Start              // a watch to create in the cell, or nil
	Stop      []uint64            // the cell's IDs of the watches to cancel
	Confirm   bool                // request a progress report for all watches from the cell
}

func (out *Step) addResponse(revision uint64, r *pb.WatchResponse) {
	r.Header = &pb.ResponseHeader{Revision: int64(revision)}
	out.Responses = append(out.Responses, r)
}

// Busy reports whether the client's next request must wait for an update from the cell.
func (s *Stream) Busy() bool { return s.pendingCreate != nil || s.fragmenting != nil }

// BufferedBytes returns the size in bytes of the buffered events of incomplete revisions.
func (s *Stream) BufferedBytes() int { return s.bufferedBytes }

// HandleRequest processes a client request, and returns the messages to send. now is the node's latest revision. The stream must not be
// busy.
func (s *Stream) HandleRequest(r *pb.WatchRequest, now uint64) (out Step) {
	switch r := r.GetRequestUnion().(type) {
	case *pb.WatchRequest_CreateRequest:
		s.createWatch(&out, r.CreateRequest, now)
	case *pb.WatchRequest_CancelRequest:
		id := r.CancelRequest.GetWatchId()
		if !s.isIDInUse(id) {
			return out // like etcd, ignore a cancel request for an unknown ID
		}
		if w := s.byID[id]; w != nil {
			s.removeWatch(w)
			out.Stop = append(out.Stop, w.cellWatchID)
		}
		delete(s.endedIDs, id)
		out.addResponse(now, &pb.WatchResponse{WatchId: id, Canceled: true})
	case *pb.WatchRequest_ProgressRequest:
		out.Confirm = true
	}
	return out
}

// createWatch validates a create request, and asks the cell to start the watch.
func (s *Stream) createWatch(out *Step, r *pb.WatchCreateRequest, now uint64) {
	if len(r.GetKey()) == 0 {
		r.Key = []byte{0} // the smallest possible key
	}
	reject := func(reason string) {
		out.addResponse(now, &pb.WatchResponse{WatchId: noWatchID, Created: true, Canceled: true, CancelReason: reason})
	}
	id, end := r.GetWatchId(), r.GetRangeEnd()
	toEnd := len(end) == 1 && end[0] == 0
	switch {
	case r.GetStartRevision() < 0:
		reject(reasonCompacted)
		return
	case len(end) > 0 && !toEnd && bytes.Compare(r.Key, end) >= 0:
		reject(reasonEmptyRange)
		return
	case id == 0:
		for s.isIDInUse(s.nextID) {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	case s.isIDInUse(id):
		reject(reasonDuplicateID)
		return
	}
	s.lastNumber++
	w := &watch{id: id, cellWatchID: s.lastNumber, allowsFragments: r.GetFragment(), startsAtCurrent: r.GetStartRevision() == 0}
	s.byID[id], s.byNumber[w.cellWatchID] = w, w
	s.pendingCreate = w
	out.Start = &Start{Number: w.cellWatchID, Request: r}
}

func (s *Stream) isIDInUse(id int64) bool { return s.byID[id] != nil || s.endedIDs[id] }

func (s *Stream) removeWatch(w *watch) {
	delete(s.byID, w.id)
	delete(s.byNumber, w.cellWatchID)
	s.bufferedBytes -= w.bufferedBytes
	w.unsentEvents, w.sendableEvents, w.bufferedBytes = nil, 0, 0
	if s.pendingCreate == w {
		s.pendingCreate = nil
	}
	if s.fragmenting == w {
		s.fragmenting = nil
	}
}

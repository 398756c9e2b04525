package reader

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// maxFragmentBytes is the size at which etcd splits a watch response into fragments, which is etcd's request size limit. A
// client that enables fragments may reject larger messages.
const maxFragmentBytes = 2 << 20

// Client models an etcd client that has one watch stream at a time.
type Client struct {
	Accepted       []Fault
	pendingCreates []*Watch         // create requests without a response, oldest first
	open           map[int64]*Watch // by watch ID on the current stream
	// IDs of watches that the server ended; true once the client has also cancelled the watch, which etcd still keeps
	ended           map[int64]bool
	partialResponse *pb.WatchResponse
	watches         []*Watch
	Progress        int64 // the highest revision in a progress response for all watches
}

// Watch is one of the client's watches. It survives reconnects.
type Watch struct {
	Request *pb.WatchCreateRequest
	ID      int64 // the watch ID on the current stream
	Over    bool  // the watch has ended or was rejected
	Leaving bool  // the client has sent a cancel request

	startRevision         int64      // the start revision of the original request; 0 means the next revision
	firstExpectedRevision int64      // the watch must receive every change from this revision on
	resumeRevision        int64      // the start revision to use after a reconnect
	deliveries            []delivery // the responses received, in order
}

// delivery is the content of one response for a watch.
type delivery struct {
	events           []*mvccpb.Event
	progressRevision int64 // set in a progress notification: all events up to this revision were sent
	compactRevision  int64 // set if the watch ended because its revision was compacted
}

// RecordRequest records a request that is sent to the server.
func (c *Client) RecordRequest(r *pb.WatchRequest) {
	if q := r.GetCreateRequest(); q != nil {
		from := q.GetStartRevision()
		w := &Watch{Request: q, startRevision: from, firstExpectedRevision: from, resumeRevision: from}
		c.pendingCreates, c.watches = append(c.pendingCreates, w), append(c.watches, w)
	}
	if q := r.GetCancelRequest(); q != nil && c.open[q.GetWatchId()] != nil {
		c.open[q.GetWatchId()].Leaving = true
	}
}

// Open returns the watches that the server has created and not yet ended.
func (c *Client) Open() (list []*Watch) {
	for _, w := range c.watches {
		if c.open[w.ID] == w {
			list = append(list, w)
		}
	}
	return list
}

// Ended returns the IDs of watches that the server has ended since the last call, except IDs that another watch uses or has
// requested.
func (c *Client) Ended() (ids []int64) {
	taken := map[int64]bool{}
	for _, w := range c.pendingCreates {
		taken[w.Request.GetWatchId()] = true
	}
	for id, cancelled := range c.ended {
		if !cancelled && !taken[id] && c.open[id] == nil {
			c.ended[id] = true
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Reconnect discards the current stream, and returns the requests that resume the watches on a new stream.
func (c *Client) Reconnect() (list []*pb.WatchRequest) {
	c.pendingCreates, c.open, c.ended, c.partialResponse = nil, map[int64]*Watch{}, map[int64]bool{}, nil
	for _, w := range c.watches {
		w.Over = w.Over || w.Leaving
		if w.Over {
			continue
		}
		w.Request = &pb.WatchCreateRequest{
			Key: w.Request.Key, RangeEnd: w.Request.RangeEnd, StartRevision: w.resumeRevision, Filters: w.Request.Filters,
			PrevKv: w.Request.PrevKv, ProgressNotify: w.Request.ProgressNotify, Fragment: w.Request.Fragment,
		}
		c.pendingCreates = append(c.pendingCreates, w)
		list = append(list, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w.Request}})
	}
	return list
}

// Take processes the server's next response. It returns an error if the response would make etcd's Go client lose data.
func (c *Client) Take(r *pb.WatchResponse) error {
	if p := c.partialResponse; p != nil && (r.GetWatchId() != p.GetWatchId() || r.GetCreated()) {
		return fmt.Errorf("watch %d has a part of revision %d, and before the rest comes %s",
			p.GetWatchId(), p.GetEvents()[0].GetKv().GetModRevision(), describeResponse(r))
	}
	switch {
	case r.GetCreated():
		return c.handleCreated(r)
	case r.GetWatchId() == -1:
		if len(r.GetEvents()) > 0 || r.GetCanceled() {
			return fmt.Errorf("for no watch: %s", describeResponse(r))
		}
		c.Progress = max(c.Progress, r.GetHeader().GetRevision())
		for _, w := range c.Open() {
			if len(w.deliveries) > 0 || !slices.Contains(c.Accepted, EarlierProgress) {
				w.recordResponse(r)
			}
		}
		return nil
	}
	w := c.open[r.GetWatchId()]
	// The response confirms the client's cancel of a watch that had already ended.
	if _, ended := c.ended[r.GetWatchId()]; w == nil && r.GetCanceled() && ended {
		delete(c.ended, r.GetWatchId())
		return nil
	}
	if w == nil {
		return fmt.Errorf("for a watch that has not begun, or is over: %s", describeResponse(r))
	}
	if r.GetCanceled() {
		c.partialResponse, w.Over = nil, true
		if r.GetCompactRevision() != 0 {
			w.deliveries = append(w.deliveries, delivery{compactRevision: r.GetCompactRevision()})
			c.ended[w.ID] = false
		} else if !w.Leaving {
			return fmt.Errorf("ended without a request: %s", describeResponse(r))
		}
		delete(c.open, w.ID)
		return nil
	}
	size := proto.Size(r)
	if w.Request.GetFragment() && len(r.GetEvents()) > 1 && size > maxFragmentBytes && !slices.Contains(c.Accepted, Unfragmented) {
		return fmt.Errorf("%d bytes for a watch with fragments: %s", size, describeResponse(r))
	}
	if c.partialResponse != nil {
		r.Events = append(c.partialResponse.GetEvents(), r.GetEvents()...)
	}
	c.partialResponse = nil
	if r.GetFragment() {
		c.partialResponse = r
		return nil
	}
	w.recordResponse(r)
	return nil
}

// handleCreated matches a "created" response to the oldest pending create request.
func (c *Client) handleCreated(r *pb.WatchResponse) error {
	if len(c.pendingCreates) == 0 {
		return fmt.Errorf("the answer to no request: %s", describeResponse(r))
	}
	w := c.pendingCreates[0]
	c.pendingCreates = c.pendingCreates[1:]
	q, rejected := w.Request, r.GetCanceled()
	id := q.GetWatchId()
	_, known := c.ended[id]
	switch {
	case rejected && known:
		w.Over = true
		return nil
	case rejected != mustReject(c, q) || rejected != (r.GetWatchId() == -1) || rejected != (r.GetCancelReason() != ""):
		return fmt.Errorf("the answer to %v is %s", q, describeResponse(r))
	case rejected:
		w.Over = true
		return nil
	case (id != 0 && id != r.GetWatchId()) || c.open[r.GetWatchId()] != nil:
		return fmt.Errorf("the answer to %v has another id: %s", q, describeResponse(r))
	}
	w.ID = r.GetWatchId()
	c.open[w.ID] = w
	if q.GetStartRevision() == 0 {
		w.resumeRevision = r.GetHeader().GetRevision() // deliberately not +1: etcd's client sees this revision again after a reconnect
		w.firstExpectedRevision = w.resumeRevision + 1
	} else if len(w.deliveries) == 0 {
		w.firstExpectedRevision = q.GetStartRevision()
	}
	return nil
}

// mustReject reports whether the server must reject a create request.
func mustReject(c *Client, q *pb.WatchCreateRequest) bool {
	key, end := string(q.GetKey()), string(q.GetRangeEnd())
	return q.GetStartRevision() < 0 || (end != "" && end != "\x00" && key >= end) || (q.GetWatchId() != 0 && c.open[q.GetWatchId()] != nil)
}

// recordResponse records the events or the progress in a response, and advances the resume revision.
func (w *Watch) recordResponse(r *pb.WatchResponse) {
	if n := len(r.GetEvents()); n > 0 {
		w.resumeRevision = r.GetEvents()[n-1].GetKv().GetModRevision() + 1
		w.deliveries = append(w.deliveries, delivery{events: r.GetEvents()})
		return
	}
	w.resumeRevision = r.GetHeader().GetRevision() + 1
	w.deliveries = append(w.deliveries, delivery{progressRevision: r.GetHeader().GetRevision()})
}

// describeResponse summarizes a response for an error message.
func describeResponse(r *pb.WatchResponse) string {
	what := "progress"
	switch n := len(r.GetEvents()); {
	case r.GetCreated() && r.GetCanceled():
		what = "a refusal"
	case r.GetCreated():
		what = "the answer to a creation"
	case r.GetCanceled():
		what = "an end"
	case n > 0:
		what = fmt.Sprintf("%d events from revision %d on", n, r.GetEvents()[0].GetKv().GetModRevision())
	}
	return fmt.Sprintf("%s (watch %d, revision %d, fragment %v, compacted %d, %q)",
		what, r.GetWatchId(), r.GetHeader().GetRevision(), r.GetFragment(), r.GetCompactRevision(), r.GetCancelReason())
}

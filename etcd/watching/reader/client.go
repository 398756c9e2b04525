package reader

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// mostFragment is the size at which etcd cuts a response into fragments: that of its largest request. A client that asks
// for fragments may accept no larger message.
const mostFragment = 2 << 20

// Client is a client with one stream of watches at a time.
type Client struct {
	Accepted  []Fault
	creations []*Watch         // asked for and not answered, in order
	open      map[int64]*Watch // by their ids on the stream
	ended     map[int64]bool   // ids of watches that ended by themselves; true: the client has cancelled them, as etcd still has them
	part      *pb.WatchResponse
	all       []*Watch
	Progress  int64 // the newest revision of an answer about all watches
}

// Watch is a watch of a client, over all its streams.
type Watch struct {
	Request *pb.WatchCreateRequest
	ID      int64 // on the stream
	Over    bool  // it has ended, or was refused
	Leaving bool  // the client has asked for its end

	begins int64  // the revision that it was first asked from; 0: the next one
	first  int64  // from where on it must be told of everything
	next   int64  // from where the client goes on with another stream
	told   []told // in order
}

// told is what a watch got in one response.
type told struct {
	events    []*mvccpb.Event
	complete  int64 // without events: there are none up to this revision that it was not told
	compacted int64 // its end, as it needs what was compacted
}

// Ask notes a request that is sent to the server.
func (c *Client) Ask(r *pb.WatchRequest) {
	if q := r.GetCreateRequest(); q != nil {
		from := q.GetStartRevision()
		w := &Watch{Request: q, begins: from, first: from, next: from}
		c.creations, c.all = append(c.creations, w), append(c.all, w)
	}
	if q := r.GetCancelRequest(); q != nil && c.open[q.GetWatchId()] != nil {
		c.open[q.GetWatchId()].Leaving = true
	}
}

// Open returns the watches that the server has said to have begun.
func (c *Client) Open() (list []*Watch) {
	for _, w := range c.all {
		if c.open[w.ID] == w {
			list = append(list, w)
		}
	}
	return list
}

// Ended returns the ids of watches that have ended by themselves since the last call, and that no other one is to have.
func (c *Client) Ended() (ids []int64) {
	taken := map[int64]bool{}
	for _, w := range c.creations {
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

// Reconnect notes that the stream is gone. It returns the requests for the next one.
func (c *Client) Reconnect() (list []*pb.WatchRequest) {
	c.creations, c.open, c.ended, c.part = nil, map[int64]*Watch{}, map[int64]bool{}, nil
	for _, w := range c.all {
		if w.Over = w.Over || w.Leaving; w.Over {
			continue
		}
		w.Request = &pb.WatchCreateRequest{
			Key: w.Request.Key, RangeEnd: w.Request.RangeEnd, StartRevision: w.next, Filters: w.Request.Filters,
			PrevKv: w.Request.PrevKv, ProgressNotify: w.Request.ProgressNotify, Fragment: w.Request.Fragment,
		}
		c.creations = append(c.creations, w)
		list = append(list, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w.Request}})
	}
	return list
}

// Take takes the next response of the server. It returns an error if etcd's client for Go would lose something by it.
func (c *Client) Take(r *pb.WatchResponse) error {
	if p := c.part; p != nil && (r.GetWatchId() != p.GetWatchId() || r.GetCreated()) {
		return fmt.Errorf("watch %d has a part of revision %d, and before the rest comes %s",
			p.GetWatchId(), p.GetEvents()[0].GetKv().GetModRevision(), spell(r))
	}
	switch {
	case r.GetCreated():
		return c.created(r)
	case r.GetWatchId() == -1:
		if len(r.GetEvents()) > 0 || r.GetCanceled() {
			return fmt.Errorf("for no watch: %s", spell(r))
		}
		c.Progress = max(c.Progress, r.GetHeader().GetRevision())
		for _, w := range c.Open() {
			if len(w.told) > 0 || !slices.Contains(c.Accepted, EarlierProgress) {
				w.take(r)
			}
		}
		return nil
	}
	w := c.open[r.GetWatchId()]
	if _, ended := c.ended[r.GetWatchId()]; w == nil && r.GetCanceled() && ended { // the client had cancelled it, too
		delete(c.ended, r.GetWatchId())
		return nil
	}
	if w == nil {
		return fmt.Errorf("for a watch that has not begun, or is over: %s", spell(r))
	}
	if r.GetCanceled() {
		if c.part, w.Over = nil, true; r.GetCompactRevision() != 0 {
			w.told = append(w.told, told{compacted: r.GetCompactRevision()})
			c.ended[w.ID] = false
		} else if !w.Leaving {
			return fmt.Errorf("ended without a request: %s", spell(r))
		}
		delete(c.open, w.ID)
		return nil
	}
	if size := proto.Size(r); w.Request.GetFragment() && len(r.GetEvents()) > 1 && size > mostFragment && !slices.Contains(c.Accepted, Unfragmented) {
		return fmt.Errorf("%d bytes for a watch with fragments: %s", size, spell(r))
	}
	if c.part != nil {
		r.Events = append(c.part.GetEvents(), r.GetEvents()...)
	}
	if c.part = nil; r.GetFragment() {
		c.part = r
		return nil
	}
	w.take(r)
	return nil
}

// created takes the answer to the first creation that has none.
func (c *Client) created(r *pb.WatchResponse) error {
	if len(c.creations) == 0 {
		return fmt.Errorf("the answer to no request: %s", spell(r))
	}
	w := c.creations[0]
	c.creations = c.creations[1:]
	q, refused := w.Request, r.GetCanceled()
	id := q.GetWatchId()
	_, known := c.ended[id]
	switch {
	case refused && known:
		w.Over = true
		return nil
	case refused != wrong(c, q) || refused != (r.GetWatchId() == -1) || refused != (r.GetCancelReason() != ""):
		return fmt.Errorf("the answer to %v is %s", q, spell(r))
	case refused:
		w.Over = true
		return nil
	case id != 0 && id != r.GetWatchId() || c.open[r.GetWatchId()] != nil:
		return fmt.Errorf("the answer to %v has another id: %s", q, spell(r))
	}
	w.ID = r.GetWatchId()
	c.open[w.ID] = w
	if q.GetStartRevision() == 0 {
		w.next = r.GetHeader().GetRevision() // sic: it sees this one again on another stream
		w.first = w.next + 1
	} else if len(w.told) == 0 {
		w.first = q.GetStartRevision()
	}
	return nil
}

// wrong reports whether the server has to refuse a watch.
func wrong(c *Client, q *pb.WatchCreateRequest) bool {
	key, end := string(q.GetKey()), string(q.GetRangeEnd())
	return q.GetStartRevision() < 0 || end != "" && end != "\x00" && key >= end || q.GetWatchId() != 0 && c.open[q.GetWatchId()] != nil
}

// take gives a watch a response.
func (w *Watch) take(r *pb.WatchResponse) {
	if n := len(r.GetEvents()); n > 0 {
		w.next = r.GetEvents()[n-1].GetKv().GetModRevision() + 1
		w.told = append(w.told, told{events: r.GetEvents()})
		return
	}
	w.next = r.GetHeader().GetRevision() + 1
	w.told = append(w.told, told{complete: r.GetHeader().GetRevision()})
}

// spell describes a response in an error.
func spell(r *pb.WatchResponse) string {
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

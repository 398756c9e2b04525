package watching

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Heard is what the cell says about a watch: that it has begun, events, progress, or its end.
type Heard struct {
	Watch    uint64 // its number; 0: all of the stream are complete up to Revision
	Started  bool   // it has begun
	Events   []*mvccpb.Event
	Bytes    int    // that the events take
	Revision uint64 // the watch has everything up to here
	End      *End   // it is over; nil: it is not
}

// End is why a watch is over, or has not begun.
type End struct {
	Reason    string // for the client
	Compacted uint64 // what it needs was compacted, and this is the oldest revision that is there; 0: another reason
}

// Hear takes what the cell says, in its order. The newest revision of the node is now.
func (s *Stream) Hear(list []Heard, now uint64) (out Step) {
	for i := range list {
		s.hear(&out, &list[i], now)
	}
	s.flush(&out)
	return out
}

func (s *Stream) hear(out *Step, h *Heard, now uint64) {
	w := s.byNumber[h.Watch]
	switch {
	case s.midway != nil && s.midway != w:
		s.aside = append(s.aside, *h)
		return
	case w == nil && h.Watch != 0: // the client has cancelled it
		return
	case len(h.Events) > 0:
		s.events(out, w, h, now)
	default:
		s.flush(out) // it must not overtake events
		s.state(out, w, h, now)
	}
	if s.midway == nil && len(s.aside) > 0 {
		aside := s.aside
		s.aside = nil
		for i := range aside {
			s.hear(out, &aside[i], now)
		}
	}
}

// state passes on what is not an event. w is nil if it is about all watches.
func (s *Stream) state(out *Step, w *watch, h *Heard, now uint64) {
	switch {
	case w == nil:
		out.tell(h.Revision, &pb.WatchResponse{WatchId: noWatch})
	case h.End != nil:
		s.end(out, w, h.End, now)
	case h.Started:
		s.creating = nil
		revision := h.Revision
		if !w.present { // a client that begins with what comes next goes on from here when it has lost the connection
			revision = max(revision, now)
		}
		out.tell(revision, &pb.WatchResponse{WatchId: w.id, Created: true})
	default:
		if s.midway == w {
			s.midway = nil
		}
		out.tell(h.Revision, &pb.WatchResponse{WatchId: w.id})
	}
}

// end tells the client that a watch is over.
func (s *Stream) end(out *Step, w *watch, e *End, now uint64) {
	began := s.creating != w
	s.forget(w)
	if (began || e.Compacted != 0) && len(s.ended) < maxEnded {
		s.ended[w.id] = true
	}
	switch {
	case e.Compacted != 0:
		if !began { // clients look for the revision in a response of its own
			out.tell(now, &pb.WatchResponse{WatchId: w.id, Created: true})
		}
		out.tell(now, &pb.WatchResponse{WatchId: w.id, Canceled: true, CompactRevision: int64(e.Compacted)})
	case began:
		out.tell(now, &pb.WatchResponse{WatchId: w.id, Canceled: true, CancelReason: e.Reason})
	default:
		out.tell(now, &pb.WatchResponse{WatchId: noWatch, Created: true, Canceled: true, CancelReason: e.Reason})
	}
}

// events takes events of a watch. They are sent with the next ones, or at once if they are fragments.
func (s *Stream) events(out *Step, w *watch, h *Heard, now uint64) {
	w.events, w.upTo = append(w.events, h.Events...), h.Revision
	for w.whole < len(w.events) && revisionOf(w.events[w.whole]) <= h.Revision {
		w.whole++
	}
	whole := w.whole == len(w.events)
	switch {
	case s.midway == w, w.fragments && !whole:
		if s.midway == nil {
			s.flush(out) // also what the watch has of earlier revisions
		}
		if s.midway = w; whole {
			s.midway = nil
		}
		w.whole = len(w.events)
		s.send(out, w, !whole)
	case whole:
		s.ready = append(s.ready, w)
	default:
		s.ready = append(s.ready, w) // for the revisions before
		w.held += h.Bytes
		s.held += h.Bytes
		if w.held > maxRevision {
			s.flush(out)
			out.Stop = append(out.Stop, w.number)
			s.end(out, w, &End{Reason: longRevision}, now)
		}
	}
}

// flush sends the whole revisions that have gathered.
func (s *Stream) flush(out *Step) {
	for _, w := range s.ready {
		if w.whole > 0 {
			s.send(out, w, false)
		}
	}
	clear(s.ready)
	s.ready = s.ready[:0]
}

// send sends the events that count as whole. More is set if the rest of their revision follows.
func (s *Stream) send(out *Step, w *watch, more bool) {
	events := w.events[:w.whole:w.whole]
	if w.events, w.whole = w.events[w.whole:], 0; len(w.events) == 0 {
		s.held -= w.held
		w.events, w.held = nil, 0
	}
	for n := w.fitting(events); n < len(events); n = w.fitting(events) {
		last := revisionOf(events[n-1])
		out.tell(last, &pb.WatchResponse{WatchId: w.id, Events: events[:n:n], Fragment: last == revisionOf(events[n])})
		events = events[n:]
	}
	out.tell(max(revisionOf(events[len(events)-1]), w.upTo), &pb.WatchResponse{WatchId: w.id, Events: events, Fragment: more})
}

// fitting is how many of the events go into the next response.
func (w *watch) fitting(events []*mvccpb.Event) (n int) {
	bytes := 0
	for i, e := range events {
		bytes += eventExtra + len(e.GetKv().GetKey()) + len(e.GetKv().GetValue()) + len(e.GetPrevKv().GetKey()) + len(e.GetPrevKv().GetValue())
		if bytes > maxResponse && n > 0 {
			break
		}
		if w.fragments || i+1 == len(events) || revisionOf(events[i+1]) != revisionOf(e) {
			n = i + 1
		}
	}
	return n
}

func revisionOf(e *mvccpb.Event) uint64 { return uint64(e.GetKv().GetModRevision()) }

package watching

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Update is an update from the cell about a watch: its start, events, progress, or its end.
type Update struct {
	Watch    uint64 // the watch's ID in the cell; 0 means progress for all watches of the stream
	Started  bool   // the cell has created the watch
	Events   []*mvccpb.Event
	Bytes    int    // encoded size of Events
	Revision uint64 // all of the watch's events up to this revision have been delivered
	End      *End   // set if the watch has ended
}

// End is the reason why a watch has ended or could not be created.
type End struct {
	Reason    string // the CancelReason text for the client
	Compacted uint64 // the oldest available revision, if the watch needs compacted history; otherwise 0
}

// HandleUpdates processes updates from the cell in order, and returns the messages to send. now is the node's latest revision.
func (s *Stream) HandleUpdates(list []Update, now uint64) (out Step) {
	for i := range list {
		s.handleUpdate(&out, &list[i], now)
	}
	s.flush(&out)
	return out
}

func (s *Stream) handleUpdate(out *Step, h *Update, now uint64) {
	w := s.byNumber[h.Watch]
	switch {
	case s.fragmenting != nil && s.fragmenting != w:
		s.deferredUpdates = append(s.deferredUpdates, *h)
		return
	case w == nil && h.Watch != 0: // the client has already cancelled this watch
		return
	case len(h.Events) > 0:
		s.handleEvents(out, w, h, now)
	default:
		s.flush(out) // a status response must not overtake earlier events
		s.handleStatus(out, w, h, now)
	}
	if s.fragmenting == nil && len(s.deferredUpdates) > 0 {
		deferred := s.deferredUpdates
		s.deferredUpdates = nil
		for i := range deferred {
			s.handleUpdate(out, &deferred[i], now)
		}
	}
}

// handleStatus handles an update without events: a watch's start, progress or end. w is nil for progress of all watches.
func (s *Stream) handleStatus(out *Step, w *watch, h *Update, now uint64) {
	switch {
	case w == nil:
		out.addResponse(h.Revision, &pb.WatchResponse{WatchId: noWatchID})
	case h.End != nil:
		s.endWatch(out, w, h.End, now)
	case h.Started:
		s.pendingCreate = nil
		revision := h.Revision
		// A watch without a start revision keeps h.Revision, because the client resumes from there after a reconnect.
		if !w.startsAtCurrent {
			revision = max(revision, now)
		}
		out.addResponse(revision, &pb.WatchResponse{WatchId: w.id, Created: true})
	default:
		if s.fragmenting == w {
			s.fragmenting = nil
		}
		out.addResponse(h.Revision, &pb.WatchResponse{WatchId: w.id})
	}
}

// endWatch removes a watch, and tells the client that it was cancelled or could not be created.
func (s *Stream) endWatch(out *Step, w *watch, e *End, now uint64) {
	began := s.pendingCreate != w
	s.removeWatch(w)
	if (began || e.Compacted != 0) && len(s.endedIDs) < maxEndedIDs {
		s.endedIDs[w.id] = true
	}
	switch {
	case e.Compacted != 0:
		if !began { // clients expect CompactRevision in a separate response, after the "created" response
			out.addResponse(now, &pb.WatchResponse{WatchId: w.id, Created: true})
		}
		out.addResponse(now, &pb.WatchResponse{WatchId: w.id, Canceled: true, CompactRevision: int64(e.Compacted)})
	case began:
		out.addResponse(now, &pb.WatchResponse{WatchId: w.id, Canceled: true, CancelReason: e.Reason})
	default:
		out.addResponse(now, &pb.WatchResponse{WatchId: noWatchID, Created: true, Canceled: true, CancelReason: e.Reason})
	}
}

// handleEvents buffers a watch's events until the next flush. Fragments are sent immediately.
func (s *Stream) handleEvents(out *Step, w *watch, h *Update, now uint64) {
	w.unsentEvents, w.completeRevision = append(w.unsentEvents, h.Events...), h.Revision
	for w.sendableEvents < len(w.unsentEvents) && revisionOf(w.unsentEvents[w.sendableEvents]) <= h.Revision {
		w.sendableEvents++
	}
	whole := w.sendableEvents == len(w.unsentEvents)
	switch {
	case s.fragmenting == w, w.allowsFragments && !whole:
		if s.fragmenting == nil {
			s.flush(out) // this includes the watch's own events of earlier revisions
		}
		s.fragmenting = w
		if whole {
			s.fragmenting = nil
		}
		w.sendableEvents = len(w.unsentEvents)
		s.sendEvents(out, w, !whole)
	case whole:
		s.pendingFlush = append(s.pendingFlush, w)
	default:
		s.pendingFlush = append(s.pendingFlush, w) // earlier revisions are complete and can be flushed
		w.bufferedBytes += h.Bytes
		s.bufferedBytes += h.Bytes
		if limit := s.revisionLimit(w); w.bufferedBytes > limit {
			s.flush(out)
			out.Stop = append(out.Stop, w.cellWatchID)
			s.endWatch(out, w, &End{Reason: reasonRevisionTooLarge(limit)}, now)
		}
	}
}

// flush sends the buffered events of all complete revisions.
func (s *Stream) flush(out *Step) {
	for _, w := range s.pendingFlush {
		if w.sendableEvents > 0 {
			s.sendEvents(out, w, false)
		}
	}
	clear(s.pendingFlush)
	s.pendingFlush = s.pendingFlush[:0]
}

// sendEvents sends a watch's sendable events. more marks the last response as a fragment, whose revision has further events.
func (s *Stream) sendEvents(out *Step, w *watch, more bool) {
	events := w.unsentEvents[:w.sendableEvents:w.sendableEvents]
	w.unsentEvents, w.sendableEvents = w.unsentEvents[w.sendableEvents:], 0
	if len(w.unsentEvents) == 0 {
		s.bufferedBytes -= w.bufferedBytes
		w.unsentEvents, w.bufferedBytes = nil, 0
	}
	for n := w.eventsInNextResponse(events); n < len(events); n = w.eventsInNextResponse(events) {
		last := revisionOf(events[n-1])
		out.addResponse(last, &pb.WatchResponse{WatchId: w.id, Events: events[:n:n], Fragment: last == revisionOf(events[n])})
		events = events[n:]
	}
	out.addResponse(max(revisionOf(events[len(events)-1]), w.completeRevision), &pb.WatchResponse{
		WatchId: w.id, Events: events, Fragment: more,
	})
}

// eventsInNextResponse returns how many of the events fit into one response. It splits a revision only if the watch allows
// fragments.
func (w *watch) eventsInNextResponse(events []*mvccpb.Event) (n int) {
	bytes := 0
	for i, e := range events {
		bytes += eventOverheadBytes + len(e.GetKv().GetKey()) + len(e.GetKv().GetValue()) +
			len(e.GetPrevKv().GetKey()) + len(e.GetPrevKv().GetValue())
		if bytes > maxResponseBytes && n > 0 {
			break
		}
		if w.allowsFragments || i+1 == len(events) || revisionOf(events[i+1]) != revisionOf(e) {
			n = i + 1
		}
	}
	return n
}

func revisionOf(e *mvccpb.Event) uint64 { return uint64(e.GetKv().GetModRevision()) }

package reader

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Check returns an error if a watch did not receive exactly the recorded changes, or received a false progress notification.
// Open watches must have received all changes up to revision upTo.
func (c *Client) Check(b *History, upTo int64) error {
	for i, w := range c.watches {
		if err := w.check(b, upTo, slices.Contains(c.Accepted, PrevLacks)); err != nil {
			return fmt.Errorf("watch %d of %q to %q from revision %d: %w",
				i, w.Request.GetKey(), w.Request.GetRangeEnd(), w.firstExpectedRevision, err)
		}
	}
	return nil
}

func (w *Watch) check(b *History, upTo int64, prevLacks bool) error {
	due := w.expectedChanges(b)
	for _, t := range w.deliveries {
		switch {
		case t.compactRevision != 0:
			if t.compactRevision > b.Compacted {
				return fmt.Errorf("ended because of the compaction of %d, which was not asked for", t.compactRevision)
			}
			return nil
		case len(t.events) > 0:
			if len(due) < len(t.events) {
				return fmt.Errorf("%d events from revision %d on, and only %d were due", len(t.events), revisionOf(t.events[0]), len(due))
			}
			for i, e := range t.events {
				if err := w.checkEvent(b, &due[i], e, prevLacks); err != nil {
					return err
				}
			}
			last := due[len(t.events)-1].Revision
			due = due[len(t.events):]
			if len(due) > 0 && due[0].Revision == last {
				return fmt.Errorf("a part of revision %d as if it were all", last)
			}
		case len(due) > 0 && due[0].Revision <= t.progressRevision:
			return fmt.Errorf("progress says that everything up to revision %d was told, and %q of revision %d was not",
				t.progressRevision, due[0].Key, due[0].Revision)
		case t.progressRevision < max(w.firstExpectedRevision-1, w.startRevision):
			return fmt.Errorf("progress at revision %d, where it has not begun", t.progressRevision)
		}
	}
	if !w.Over && !w.Leaving && len(due) > 0 && due[0].Revision <= upTo {
		return fmt.Errorf("never told of %q of revision %d, nor of %d other changes", due[0].Key, due[0].Revision, len(due)-1)
	}
	return nil
}

// expectedChanges returns all changes that the watch must receive.
func (w *Watch) expectedChanges(b *History) (list []Change) {
	noPut, noDelete := false, false
	for _, f := range w.Request.GetFilters() {
		noPut = noPut || f == pb.WatchCreateRequest_NOPUT
		noDelete = noDelete || f == pb.WatchCreateRequest_NODELETE
	}
	for _, c := range b.changes {
		if c.Revision >= w.firstExpectedRevision && inRange(c.Key, string(w.Request.GetKey()), string(w.Request.GetRangeEnd())) &&
			!(noPut && c.Value != "") && !(noDelete && c.Value == "") {
			list = append(list, c)
		}
	}
	return list
}

// checkEvent returns an error if an event does not match the expected change.
func (w *Watch) checkEvent(b *History, c *Change, e *mvccpb.Event, prevLacks bool) error {
	prev := string(e.GetPrevKv().GetValue())
	wrongPrev := (prev != "" && (!w.Request.GetPrevKv() || prev != c.Prev)) ||
		(prev == "" && c.Prev != "" && w.Request.GetPrevKv() && c.Revision > b.Compacted && !prevLacks)
	if revisionOf(e) != c.Revision || string(e.GetKv().GetKey()) != c.Key || string(e.GetKv().GetValue()) != c.Value ||
		(e.GetType() == mvccpb.Event_DELETE) != (c.Value == "") || wrongPrev {
		return fmt.Errorf(
			"%q of revision %d (value %.20q, before it %.20q), where %q of revision %d was due (value %.20q, before it %.20q)",
			e.GetKv().GetKey(), revisionOf(e), e.GetKv().GetValue(), prev, c.Key, c.Revision, c.Value, c.Prev)
	}
	return nil
}

func revisionOf(e *mvccpb.Event) int64 { return e.GetKv().GetModRevision() }

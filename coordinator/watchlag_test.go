package coordinator

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
)

// manualReader is a client of a harness that reads only when the test says so.
type manualReader struct {
	tb      testing.TB
	harness *cellHarness
	stream  *stream
	id      uint64
	read    []*api.Response
}

func newManualReader(b *cellHarness) *manualReader {
	c := &manualReader{tb: b.tb, harness: b, stream: b.newStream()}
	c.sendFrame(&api.Request{Op: &api.Request_Hello{Hello: &api.Hello{Client: "reader"}}})
	return c
}

// sendFrame submits requests in one frame, and returns the ID of the first request.
func (c *manualReader) sendFrame(list ...*api.Request) (first uint64) {
	c.tb.Helper()
	first = c.id + 1
	for _, q := range list {
		c.id++
		q.Id = c.id
	}
	frame, err := (&api.ClientFrames{Requests: list}).MarshalVT()
	if err != nil {
		c.tb.Fatal(err)
	}
	if err := c.stream.readLoop(context.Background(), &frameList{frame}); err != io.EOF {
		c.tb.Fatalf("the stream's read loop returned %v, want io.EOF", err)
	}
	return first
}

// startWatch starts a watch and returns the watch's ID.
func (c *manualReader) startWatch(q *api.WatchRequest) uint64 {
	return c.sendFrame(&api.Request{Op: &api.Request_Watch{Watch: q}})
}

// readFrame reads one frame, as the writer of a stream does, and reports whether there was a frame.
func (c *manualReader) readFrame() bool {
	list, _ := c.stream.out.Take(nil)
	c.read = append(c.read, list...)
	if c.stream.out.Written() {
		c.stream.server.loop.Post(c.stream.CatchUp)
	}
	return len(list) > 0
}

// readAll reads all available frames.
func (c *manualReader) readAll() {
	for c.readFrame() {
	}
}

// watchEvents formats the events that a watch has delivered so far, and checks the revision up to which the watch claims
// to be complete.
func (c *manualReader) watchEvents(id uint64) (list []string) {
	c.tb.Helper()
	upTo := uint64(0)
	for _, r := range c.read {
		if r.GetId() != id {
			continue
		}
		if r.GetError() != nil {
			c.tb.Fatalf("watch %d ended with {%v} after %d events, want it to stay open", id, r.GetError(), len(list))
		}
		for _, e := range r.GetWatch().GetEvents() {
			at := e.GetKv().GetModRevision()
			if at <= upTo {
				c.tb.Fatalf("watch %d delivered revision %d, want a revision above %d, which it had already reported as complete",
					id, at, upTo)
			}
			list = append(list, formatEvent(e))
		}
		upTo = max(upTo, r.GetWatch().GetRevision())
	}
	return list
}

func formatEvent(e *api.WatchEvent) string {
	return fmt.Sprintf("%d: %q is %.12q, was %.12q",
		e.GetKv().GetModRevision(), e.GetKv().GetKey(), e.GetKv().GetValue(), e.GetPrev().GetValue())
}

// newestRevision returns the store's current revision.
func (b *cellHarness) newestRevision() uint64 { return b.server.cell.Machine().Store().Revision() }

// writeHistory writes keys with unique values, and records the events that a watch must deliver.
type writeHistory struct {
	writer *manualReader
	writes []recordedWrite
	now    map[string]string
	pad    string // the suffix of each value
}

type recordedWrite struct {
	revision         uint64
	key, value, prev string
}

func newWriteHistory(b *cellHarness, pad int) *writeHistory {
	return &writeHistory{writer: newManualReader(b), now: map[string]string{}, pad: strings.Repeat(".", pad)}
}

func (d *writeHistory) putKey(key string) {
	value := fmt.Sprint("value ", len(d.writes), d.pad)
	d.writer.sendFrame(putRequest(key, value))
	d.writer.readAll()
	d.writes = append(d.writes, recordedWrite{d.writer.harness.newestRevision(), key, value, d.now[key]})
	d.now[key] = value
}

// expectedEvents formats the events that a watch of the keys must deliver from a revision on.
func (d *writeHistory) expectedEvents(revision uint64, prev bool, keys ...string) (list []string) {
	for _, p := range d.writes {
		if p.revision < revision || !slices.Contains(keys, p.key) {
			continue
		}
		e := &api.WatchEvent{Kv: &api.KeyValue{Key: []byte(p.key), Value: []byte(p.value), ModRevision: p.revision}}
		if prev && p.prev != "" {
			e.Prev = &api.KeyValue{Value: []byte(p.prev)}
		}
		list = append(list, formatEvent(e))
	}
	return list
}

// TestWatchStartsExactlyAtRequestedRevision checks that a watch starts at exactly the requested revision, whether that revision is in the
// past or is the next revision, and then continues with new events.
func TestWatchStartsExactlyAtRequestedRevision(t *testing.T) {
	b := newCellHarness(t)
	d := newWriteHistory(b, 0)
	before := b.newestRevision()
	for i := range 12 {
		d.putKey([]string{"a", "b", "a", "c"}[i%4])
	}
	c := newManualReader(b)
	type begun struct{ one, all, from uint64 }
	var list []begun
	for from := before + 1; from <= b.newestRevision()+1; from++ {
		list = append(list, begun{
			c.startWatch(watchKeys("a", "", from)),
			c.startWatch(&api.WatchRequest{Key: []byte("a"), RangeEnd: []byte("d"), FromRevision: from, Prev: true}), from,
		})
	}
	for i := range 4 {
		d.putKey([]string{"a", "b", "a", "c"}[i%4])
	}
	c.readAll()
	for _, x := range list {
		if got, want := c.watchEvents(x.one), d.expectedEvents(x.from, false, "a"); !slices.Equal(got, want) {
			t.Errorf("a watch of one key from revision %d of %d delivered\n%q, want\n%q", x.from, b.newestRevision(), got, want)
		}
		if got, want := c.watchEvents(x.all), d.expectedEvents(x.from, true, "a", "b", "c"); !slices.Equal(got, want) {
			t.Errorf("a watch of a range from revision %d of %d delivered\n%q, want\n%q", x.from, b.newestRevision(), got, want)
		}
	}
	b.stopAndCheck(c.stream, d.writer.stream)
}

// TestLaggingWatchCatchesUpWithoutGaps lets a client read only one frame per several changes, so that its watches repeatedly fall
// behind and catch up at different points. No event may be missing or duplicated.
func TestLaggingWatchCatchesUpWithoutGaps(t *testing.T) {
	for _, pace := range []int{1, 6, 9, 30} {
		b := newHarnessWithLimits(t, 1<<30, 8<<20)
		d, c := newWriteHistory(b, 128<<10), newManualReader(b)
		begin := b.newestRevision() + 1
		one := c.startWatch(watchKeys("a", "", 0))
		all := c.startWatch(&api.WatchRequest{Key: []byte("a"), RangeEnd: []byte("d"), Prev: true})
		last := c.startWatch(watchKeys("c", "", 0))
		fell, caughtUp, behind := 0, 0, 0
		note := func() {
			fell += max(0, b.server.service.Stats().Behind-behind)
			caughtUp += max(0, behind-b.server.service.Stats().Behind)
			behind = b.server.service.Stats().Behind
		}
		for i := range 80 {
			d.putKey([]string{"a", "b", "a", "c"}[i%4])
			note()
			if i%pace == 0 {
				c.readFrame()
				note()
			}
		}
		c.readAll()
		note()
		t.Logf("a frame for every %d changes: watches fell behind %d times and caught up %d times", pace, fell, caughtUp)
		if fell != caughtUp {
			t.Errorf("reading one frame per %d changes, watches fell behind %d times and caught up %d times, want equal counts",
				pace, fell, caughtUp)
		}
		if fell == 0 && pace > 1 {
			t.Errorf("reading one frame per %d changes, no watch fell behind, want at least one", pace)
		}
		for id, want := range map[uint64][]string{
			one:  d.expectedEvents(begin, false, "a"),
			all:  d.expectedEvents(begin, true, "a", "b", "c"),
			last: d.expectedEvents(begin, false, "c"),
		} {
			if got := c.watchEvents(id); !slices.Equal(got, want) {
				t.Errorf("reading one frame per %d changes, watch %d delivered these %d events:\n%q\nwant these %d:\n%q",
					pace, id, len(got), got, len(want), want)
			}
		}
		b.stopAndCheck(c.stream, d.writer.stream)
	}
}

package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var (
	// ErrCompacted: changes were missed, because the history was compacted.
	ErrCompacted = errors.New("etcd has compacted changes that were not read yet: restart the import")
	// ErrOlder: the etcd was restored, or another one has taken its place.
	ErrOlder = errors.New("etcd's revision has decreased, as after a restore: restart the import")
)

// Follow says which changes are read.
type Follow struct {
	Range Range
	After int64 // the revision from which on
	// Each gets events in order and in whole revisions, with what was before.
	Each func([]*mvccpb.Event) error
	// Away is called with an ErrAway when the etcd does not answer any more; nil: nobody wants to know.
	Away func(error)
}

// Changes reads changes until last ends, and then all that was written before. The connection may break meanwhile. It
// returns the revision up to which Each got everything, also after an error.
func (e *Etcd) Changes(ctx, last context.Context, f Follow) (revision int64, err error) {
	c := &changes{Follow: f, etcd: e, last: last, target: -1}
	err = c.run(ctx)
	return c.After, err
}

// History calls Each with all changes that the etcd still knows. It returns the revision up to which it has
// compacted them; 0: none are missing.
func (e *Etcd) History(ctx context.Context, f Follow) (compacted int64, err error) {
	last, end := context.WithCancel(ctx)
	end()
	c := &changes{Follow: f, etcd: e, last: last, target: -1}
	c.After = 0
	err = c.run(ctx)
	for errors.Is(err, ErrCompacted) && c.compacted > compacted {
		compacted, c.After = c.compacted, c.compacted-1
		err = c.run(ctx)
	}
	return compacted, err
}

// changes is where the reading of changes is.
type changes struct {
	Follow    // After moves on
	etcd      *Etcd
	last      context.Context
	target    int64     // the revision to end with; below 0: not known yet
	ended     time.Time // when last had ended
	heard     time.Time // when the etcd said something last
	refused   bool      // it has ended the watch, and the user has not logged in again since
	compacted int64     // with ErrCompacted
	due       int64     // there are changes from this revision on that the etcd has not told yet; 0: none are known
}

// run reads streams until everything was read.
func (c *changes) run(ctx context.Context) error {
	for silent := false; ; {
		began := time.Now()
		err := c.stream(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case c.etcd.cfg.User != "" && (loggedOut(err) || errors.Is(err, errRefused)) && !c.refused:
			c.refused = true // older versions do not say that it is the login
			if err := c.etcd.Login(ctx); err != nil {
				return err
			}
		case status.Code(err) != codes.Unavailable:
			return err
		case c.overdue():
			return away(err)
		default:
			silent = silent && c.heard.Before(began)
			if !silent && c.Away != nil {
				c.Away(away(err))
			}
			silent = true
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// overdue reports whether the etcd should have said something since last has ended.
func (c *changes) overdue() bool {
	if c.last.Err() == nil {
		return false
	}
	if c.ended.IsZero() {
		c.ended = time.Now()
	}
	return time.Since(c.ended) >= c.etcd.cfg.Patience && time.Since(c.heard) >= c.etcd.cfg.Patience
}

// errRefused: the etcd has ended the watch.
var errRefused = errors.New("etcd ended the watch")

const (
	// askEvery is how often the etcd is asked whether it has told everything.
	askEvery = 100 * time.Millisecond
	// enough is how many answers in a row say so. Versions before 3.4.25 and 3.5.8 answer also while events are on
	// their way, so the keys are compared as well: see [changes.arrived].
	enough = 3
)

// received is what a stream has told.
type received struct {
	told *pb.WatchResponse
	err  error
}

// stream reads one stream of a watch. Without an error everything was read.
func (c *changes) stream(ctx context.Context) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	s, err := pb.NewWatchClient(c.etcd.conn).Watch(c.etcd.as(metadata.AppendToOutgoingContext(ctx, "hasleader", "true")))
	if err != nil {
		return err
	}
	err = send(s, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: c.Range.key, RangeEnd: c.Range.end, StartRevision: c.After + 1, PrevKv: true, ProgressNotify: true,
	}}})
	if err != nil {
		return err
	}
	incoming := make(chan received)
	go func() { // ends with the stream
		for {
			told, err := s.Recv()
			select {
			case incoming <- received{told, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return c.read(ctx, s, incoming)
}

// send sends a request. If the stream has ended, Recv says why.
func send(s pb.Watch_WatchClient, q *pb.WatchRequest) error {
	if err := s.Send(q); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// read handles what a stream tells, until it ends or everything was read.
func (c *changes) read(ctx context.Context, s pb.Watch_WatchClient, incoming <-chan received) error {
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	last, asking, complete := c.last.Done(), (<-chan time.Time)(nil), 0
	for {
		select {
		case r := <-incoming:
			if r.err != nil {
				return r.err
			}
			everything, err := c.handle(ctx, r.told)
			if complete++; !everything {
				complete = 0
			}
			if err == nil && complete >= enough {
				err = c.arrived(ctx)
			}
			if c.heard = time.Now(); err != nil { // the time that this took was no silence of the etcd
				return err
			}
		case <-last:
			last = nil
			if err := c.finish(ctx); err != nil {
				return err
			}
			asking = time.After(0)
		case <-asking:
			if c.overdue() {
				return errSilent
			}
			if err := send(s, ask); err != nil {
				return err
			}
			asking = time.After(askEvery)
		}
		if c.target >= 0 && c.After >= c.target {
			return nil
		}
	}
}

// arrived moves on to the target if the keys there are those that were told: none is newer, and none is missing.
func (c *changes) arrived(ctx context.Context) error {
	if c.due > c.After {
		return nil
	}
	changed, err := c.etcd.changed(ctx, c.Range, c.After, c.target)
	switch {
	case errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted): // it would have ended a watch that is so far behind
	case err != nil:
		return err
	case changed:
		c.due = c.After + 1
		return nil
	}
	c.After = max(c.After, c.target)
	return nil
}

// finish finds out with which revision to end.
func (c *changes) finish(ctx context.Context) error {
	if c.overdue(); c.target >= 0 { // notes when last had ended
		return nil
	}
	now, err := c.now(ctx)
	if err == nil {
		c.target, c.heard = now, time.Now()
	}
	return err
}

// now returns the newest revision of the etcd, which must not be before what was read.
func (c *changes) now(ctx context.Context) (int64, error) {
	now, err := c.etcd.now(ctx, c.Range)
	if err == nil && now < c.After {
		err = ErrOlder
	}
	return now, err
}

// handle passes events on. It reports whether the etcd says that it has told everything up to the target.
func (c *changes) handle(ctx context.Context, told *pb.WatchResponse) (everything bool, err error) {
	now := told.GetHeader().GetRevision()
	switch {
	case told.GetCompactRevision() != 0:
		c.compacted = told.GetCompactRevision()
		return false, ErrCompacted
	case told.GetCanceled():
		return false, fmt.Errorf("%w: %s", errRefused, told.GetCancelReason())
	case told.GetCreated():
		if c.refused = false; now < c.After { // a member that is behind, or a restored etcd whose next changes would be skipped
			_, err = c.now(ctx)
		}
		return false, err
	}
	if n := len(told.GetEvents()); n > 0 {
		if err := c.Each(told.GetEvents()); err != nil {
			return false, err
		}
		c.After = told.GetEvents()[n-1].GetKv().GetModRevision()
		return false, nil
	}
	if told.GetWatchId() >= 0 { // it comes in order with the events, unlike an answer to a request
		c.After = max(c.After, now)
	}
	return c.target >= 0 && now >= c.target, nil
}

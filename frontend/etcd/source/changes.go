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

	"github.com/conch-lock/conch/internal/sleep"
)

var (
	// ErrCompacted means that etcd compacted its history before all changes were read.
	ErrCompacted = errors.New("etcd has compacted changes that were not read yet: restart the import")
	// ErrOlder means that etcd's revision has decreased, because the cluster was restored or replaced.
	ErrOlder = errors.New("etcd's revision has decreased, as after a restore: restart the import")
)

// Follow selects the changes to read, and holds the callbacks that receive them.
type Follow struct {
	Range Range
	After int64 // changes after this revision are read
	// Each receives events in order, in whole revisions, and with their previous values.
	Each func([]*mvccpb.Event) error
	// OnUnreachable is called with an error that wraps ErrUnreachable when etcd stops responding. It may be nil.
	OnUnreachable func(error)
}

// Changes streams changes until last is cancelled, and then reads everything that was written up to that moment. It reconnects
// if the connection breaks. Even after an error, it returns the revision up to which Each has received all changes.
func (e *Etcd) Changes(ctx, last context.Context, f Follow) (revision int64, err error) {
	c := &changeReader{Follow: f, etcd: e, follow: last, targetRevision: -1}
	err = c.run(ctx)
	return c.After, err
}

// History calls Each with all changes that etcd has not compacted. It returns etcd's compacted revision, or 0 if the history is
// complete.
func (e *Etcd) History(ctx context.Context, f Follow) (compacted int64, err error) {
	last, end := context.WithCancel(ctx)
	end()
	c := &changeReader{Follow: f, etcd: e, follow: last, targetRevision: -1}
	c.After = 0
	err = c.run(ctx)
	for errors.Is(err, ErrCompacted) && c.compactRevision > compacted {
		compacted, c.After = c.compactRevision, c.compactRevision-1
		err = c.run(ctx)
	}
	return compacted, err
}

// changeReader is the state of one call of Changes or History.
type changeReader struct {
	Follow          // After advances as events are delivered
	etcd            *Etcd
	follow          context.Context
	targetRevision  int64     // the last revision to read; negative until it is known
	followEndedAt   time.Time // when the follow context was first seen to be cancelled
	lastResponseAt  time.Time // when etcd last sent a response
	reloggedIn      bool      // the reader has logged in again, and no watch has been created since
	compactRevision int64     // set when ErrCompacted is returned
	pendingRevision int64     // etcd has undelivered changes at or after this revision; 0 if none are known
}

// run opens watches, reconnecting as needed, until all changes up to the target revision are read.
func (c *changeReader) run(ctx context.Context) error {
	for silent := false; ; {
		began := time.Now()
		err := c.runWatch(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case c.etcd.cfg.User != "" && (isAuthExpired(err) || errors.Is(err, errWatchCanceled)) && !c.reloggedIn:
			c.reloggedIn = true // older etcd versions cancel the watch without saying that the token has expired
			if err := c.etcd.Login(ctx); err != nil {
				return err
			}
		case status.Code(err) != codes.Unavailable:
			return err
		case c.timedOut():
			return unreachableError(err)
		default:
			silent = silent && c.lastResponseAt.Before(began)
			if !silent && c.OnUnreachable != nil {
				c.OnUnreachable(unreachableError(err))
			}
			silent = true
		}
		if !sleep.For(ctx, retryInterval) {
			return ctx.Err()
		}
	}
}

// timedOut reports whether the follow context has been cancelled, and etcd has been silent since then for the configured
// timeout.
func (c *changeReader) timedOut() bool {
	if c.follow.Err() == nil {
		return false
	}
	if c.followEndedAt.IsZero() {
		c.followEndedAt = time.Now()
	}
	return time.Since(c.followEndedAt) >= c.etcd.cfg.RequestTimeout && time.Since(c.lastResponseAt) >= c.etcd.cfg.RequestTimeout
}

// errWatchCanceled means that etcd has cancelled the watch.
var errWatchCanceled = errors.New("etcd ended the watch")

const (
	// progressInterval is the time between progress requests, which ask etcd whether it has sent all events.
	progressInterval = 100 * time.Millisecond
	// minProgressResponses is how many consecutive progress responses must report the target revision. etcd before 3.4.25 and
	// 3.5.8 responds even while events are in flight, so [changeReader.advanceIfComplete] also compares the keys.
	minProgressResponses = 3
)

// recvResult is the result of one Recv call on a watch stream.
type recvResult struct {
	response *pb.WatchResponse
	err      error
}

// runWatch opens one watch stream and reads it. It returns nil when all changes up to the target revision are read.
func (c *changeReader) runWatch(ctx context.Context) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	s, err := pb.NewWatchClient(c.etcd.conn).Watch(c.etcd.withToken(metadata.AppendToOutgoingContext(ctx, "hasleader", "true")))
	if err != nil {
		return err
	}
	err = sendWatchRequest(s, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: c.Range.key, RangeEnd: c.Range.end, StartRevision: c.After + 1, PrevKv: true, ProgressNotify: true,
	}}})
	if err != nil {
		return err
	}
	incoming := make(chan recvResult)
	go func() { // the goroutine exits when the stream ends
		for {
			resp, err := s.Recv()
			select {
			case incoming <- recvResult{resp, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return c.readResponses(ctx, s, incoming)
}

// sendWatchRequest sends a request. It ignores io.EOF, because Recv then returns the reason why the stream ended.
func sendWatchRequest(s pb.Watch_WatchClient, q *pb.WatchRequest) error {
	if err := s.Send(q); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// readResponses handles the responses of a watch stream, until the stream fails or the target revision is reached.
func (c *changeReader) readResponses(ctx context.Context, s pb.Watch_WatchClient, incoming <-chan recvResult) error {
	progressRequest := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	last, progressTimer, complete := c.follow.Done(), (<-chan time.Time)(nil), 0
	for {
		select {
		case r := <-incoming:
			if r.err != nil {
				return r.err
			}
			everything, err := c.handleResponse(ctx, r.response)
			complete++
			if !everything {
				complete = 0
			}
			if err == nil && complete >= minProgressResponses {
				err = c.advanceIfComplete(ctx)
			}
			c.lastResponseAt = time.Now()
			if err != nil { // time spent handling the response does not count as etcd being silent
				return err
			}
		case <-last:
			last = nil
			if err := c.setTargetRevision(ctx); err != nil {
				return err
			}
			progressTimer = time.After(0)
		case <-progressTimer:
			if c.timedOut() {
				return errSilent
			}
			if err := sendWatchRequest(s, progressRequest); err != nil {
				return err
			}
			progressTimer = time.After(progressInterval)
		}
		if c.targetRevision >= 0 && c.After >= c.targetRevision {
			return nil
		}
	}
}

// advanceIfComplete moves the read position to the target revision, if etcd confirms that no key in the range was changed or
// deleted in between.
func (c *changeReader) advanceIfComplete(ctx context.Context) error {
	if c.pendingRevision > c.After {
		return nil
	}
	changed, err := c.etcd.rangeChanged(ctx, c.Range, c.After, c.targetRevision)
	switch {
	case errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted): // etcd would have cancelled a watch with undelivered events that old
	case err != nil:
		return err
	case changed:
		c.pendingRevision = c.After + 1
		return nil
	}
	c.After = max(c.After, c.targetRevision)
	return nil
}

// setTargetRevision sets the last revision to read to etcd's current revision, unless it is already set.
func (c *changeReader) setTargetRevision(ctx context.Context) error {
	c.timedOut()
	if c.targetRevision >= 0 { // timedOut is called to set followEndedAt
		return nil
	}
	now, err := c.currentRevision(ctx)
	if err == nil {
		c.targetRevision, c.lastResponseAt = now, time.Now()
	}
	return err
}

// currentRevision returns etcd's latest revision, or ErrOlder if that is below the revision already read.
func (c *changeReader) currentRevision(ctx context.Context) (int64, error) {
	now, err := c.etcd.currentRevision(ctx, c.Range)
	if err == nil && now < c.After {
		err = ErrOlder
	}
	return now, err
}

// handleResponse delivers the events of a watch response. It reports whether the response is a progress report at or beyond the
// target revision.
func (c *changeReader) handleResponse(ctx context.Context, resp *pb.WatchResponse) (everything bool, err error) {
	now := resp.GetHeader().GetRevision()
	switch {
	case resp.GetCompactRevision() != 0:
		c.compactRevision = resp.GetCompactRevision()
		return false, ErrCompacted
	case resp.GetCanceled():
		return false, fmt.Errorf("%w: %s", errWatchCanceled, resp.GetCancelReason())
	case resp.GetCreated():
		c.reloggedIn = false
		if now < c.After { // either a lagging member, or a restored etcd whose next changes would be skipped
			_, err = c.currentRevision(ctx)
		}
		return false, err
	}
	if n := len(resp.GetEvents()); n > 0 {
		if err := c.Each(resp.GetEvents()); err != nil {
			return false, err
		}
		c.After = resp.GetEvents()[n-1].GetKv().GetModRevision()
		return false, nil
	}
	if resp.GetWatchId() >= 0 { // a watch's own progress notification is ordered with its events; a response to a progress request is not
		c.After = max(c.After, now)
	}
	return c.targetRevision >= 0 && now >= c.targetRevision, nil
}

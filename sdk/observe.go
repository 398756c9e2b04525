package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"
)

// Change is the kind of a LeaderChange.
type Change string

// The kinds of change.
const (
	// Elected reports a new leader, or the current leader when the observer starts.
	Elected Change = "elected"
	// Proclaimed reports that the same leader has set a new value.
	Proclaimed Change = "proclaimed"
	// Vacant reports that there is no leader.
	Vacant Change = "vacant"
)

// LeaderChange is a change of an election's leader, or of the leader's value.
type LeaderChange struct {
	Election string `json:"election"`
	Change   Change `json:"change"`
	Revision uint64 `json:"revision"` // the revision of the change
	// Time is the time of the change on the Raft leader's clock. It is zero for the initial state.
	Time time.Time `json:"time,omitzero"`
	// Term is the number of leaders that the election has had, and Token is the latest leader's fencing token. Both
	// are 0 if no leader is known.
	Term  uint64 `json:"term"`
	Token Token  `json:"token"`
	// Leader is nil if the election has no leader.
	Leader *Leader `json:"leader"`
	// Last describes the most recent leader that has ended, or is nil if none is known.
	Last *Predecessor `json:"last"`
}

// ObserveOption configures an observer.
type ObserveOption interface{ observe(*observeOptions) }

type observeOptions struct {
	from         uint64
	onConnection func(error)
}

// Observe yields every leader of an election and its values, in order. It yields the current state first, and then
// each change. With [FromRevision], it yields every change starting at that revision. It continues across
// reconnects and Raft leader failovers until ctx is done or the loop exits. There are no gaps or duplicates, which
// Observe verifies with the term numbers.
//
// Unless the loop exits, the last element is an error: the context's error, ErrCompacted if the required history is
// gone, or another error from the cluster. If the cluster was recreated or restored, the error also matches
// ErrCellReplaced. A slow consumer misses nothing as long as the history is retained.
func (c *Client) Observe(ctx context.Context, name string, opts ...ObserveOption) iter.Seq2[LeaderChange, error] {
	if err := checkElection("observe", name); err != nil {
		return func(yield func(LeaderChange, error) bool) { yield(LeaderChange{}, err) }
	}
	return c.observe(ctx, One(name), opts)
}

// ObservePrefix is like Observe for all elections whose names start with prefix, over one stream. It first yields
// the elections with a known current or previous leader, in name order. It then yields the changes in the order in
// which they happen.
func (c *Client) ObservePrefix(ctx context.Context, prefix string, opts ...ObserveOption) iter.Seq2[LeaderChange, error] {
	if prefix != "" {
		if err := checkElection("observe", prefix); err != nil {
			return func(yield func(LeaderChange, error) bool) { yield(LeaderChange{}, err) }
		}
	}
	return c.observe(ctx, Prefix(prefix), opts)
}

func (c *Client) observe(ctx context.Context, names KeyRange, opts []ObserveOption) iter.Seq2[LeaderChange, error] {
	var o observeOptions
	for _, opt := range opts {
		opt.observe(&o)
	}
	return func(yield func(LeaderChange, error) bool) {
		seen := observer{client: c, names: names, from: o.from, onConnection: o.onConnection, elections: map[string]standing{}}
		seen.watch(ctx, o.from)
		defer func() { seen.stop() }()
		// 1. The present state, read once the watch is in place. The watch has all
		// later changes, however long the reading takes.
		if o.from == 0 {
			if _, err, _ := seen.next(); err != nil {
				yield(LeaderChange{}, observeError(err))
				return
			}
			now, err := seen.read(ctx)
			if err != nil {
				yield(LeaderChange{}, err)
				return
			}
			seen.from = now.revision + 1
			for _, kv := range now.records {
				change, err := seen.take(kv, time.Time{})
				if !yield(change, err) || err != nil {
					return
				}
			}
			if names.End == "" && len(now.records) == 0 &&
				!yield(LeaderChange{Election: names.Key, Change: Vacant, Revision: now.revision}, nil) {
				return
			}
		}
		// 2. All later changes.
		for {
			batch, err, ok := seen.next()
			if !ok {
				return
			}
			if errors.Is(err, ErrLagging) {
				continue // it goes on from where it was
			}
			if errors.Is(err, ErrCompacted) && !errors.Is(err, ErrCellReplaced) && names.End == "" {
				// The history of the cell is gone; it may have had nothing of this
				// election.
				var same bool
				if same, err = seen.unchanged(ctx, err); same {
					continue
				}
			}
			if err != nil {
				yield(LeaderChange{}, observeError(err))
				return
			}
			for _, e := range batch.Events {
				if e.KV.ModRevision < seen.from {
					continue // it was read
				}
				if e.Deleted {
					seen.forget(e.KV)
					continue
				}
				change, err := seen.take(e.KV, e.Time)
				if !yield(change, err) || err != nil {
					return
				}
			}
		}
	}
}

// observeError names the operation in the error of a watch.
func observeError(err error) error {
	var refused *Error
	if errors.As(err, &refused) && refused == err {
		named := *refused
		named.Op = "observe"
		return &named
	}
	if gaveUp, ok := err.(*waitError); ok {
		named := *gaveUp
		named.op = "observe"
		return &named
	}
	return err
}

// records is the records of elections as of one revision.
type records struct {
	records  []KeyValue
	revision uint64
}

// observer compares each change with the one before, so that it finds a gap or a
// repeat before its user does.
type observer struct {
	client *Client
	names  KeyRange
	next   func() (Batch, error, bool) // of the watch
	stop   func()

	onConnection func(error) // nil: the connection state is not reported
	disconnected bool        // the last call of onConnection had an error

	from      uint64 // every change from this revision on is delivered
	elections map[string]standing
	forgotten uint64 // revision in which an election was forgotten last
}

// watch begins a watch.
func (o *observer) watch(ctx context.Context, from uint64) {
	opts := []WatchOption{WatchSpace(Elections), FromRevision(from), whenInPlace()}
	if o.onConnection != nil {
		opts = append(opts, OnConnectionChange(o.reportConnection))
	}
	o.next, o.stop = iter.Pull2(o.client.Watch(ctx, o.names, opts...))
}

// reportConnection passes on changes of the connection state, which outlasts the observer's individual watches.
func (o *observer) reportConnection(err error) {
	if o.disconnected != (err != nil) {
		o.disconnected = err != nil
		o.onConnection(err)
	}
}

// read returns the records of the elections as of one revision. It begins again when that is
// compacted meanwhile.
func (o *observer) read(ctx context.Context) (records, error) {
	for {
		var out records
		var err error
		for page, failed := range o.client.RangePages(ctx, o.names, InSpace(Elections), NoCount()) {
			if err = failed; err == nil {
				out.records = append(out.records, page.KVs...)
				out.revision = cmp.Or(out.revision, page.Revision)
			}
		}
		if !errors.Is(err, ErrCompacted) {
			return out, observeError(err)
		}
	}
}

// unchanged watches an election anew after its watch has ended with the error `before`. It reports
// whether the election is as it was seen last: then no change was missed, and the observer goes on.
// If not, it returns the error to end with.
func (o *observer) unchanged(ctx context.Context, before error) (bool, error) {
	o.stop()
	o.watch(ctx, 0)
	if len(o.elections) == 0 {
		return false, before
	}
	if _, err, _ := o.next(); err != nil {
		return false, err
	}
	now, err := o.read(ctx)
	if err != nil {
		return false, err
	}
	if len(now.records) == 0 || now.records[0].ModRevision != o.elections[o.names.Key].revision {
		return false, before
	}
	o.from = now.revision + 1
	o.reportConnection(nil)
	return true, nil
}

// forget notes that the cell has forgotten an election, which it does when that had no
// leader for long.
func (o *observer) forget(kv KeyValue) {
	delete(o.elections, kv.Key)
	o.forgotten = max(o.forgotten, kv.ModRevision)
}

// standing is how an election was seen last.
type standing struct {
	create, term, revision uint64
	token                  Token
	led                    bool
}

// take turns a record into a change.
func (o *observer) take(kv KeyValue, at time.Time) (LeaderChange, error) {
	info, err := ElectionOf(kv)
	if err != nil {
		return LeaderChange{}, &Error{Op: "observe", Name: shorten(kv.Key), Code: CodeInternal, Message: err.Error()}
	}
	before, known := o.elections[kv.Key]
	now := standing{create: kv.CreateRevision, term: info.Term, revision: kv.ModRevision, token: info.Token, led: info.Leader != nil}
	why := now.after(before, known, o.from)
	if why == "" && !known && now.revision < o.forgotten {
		why = "it is a duplicate" // of what is forgotten: revisions come in order
	}
	if why != "" {
		return LeaderChange{}, &Error{Op: "observe", Name: shorten(kv.Key), Code: CodeInternal, Revision: kv.ModRevision,
			Message: fmt.Sprintf("revision %d, term %d does not follow revision %d, term %d: %s", now.revision, now.term, before.revision, before.term, why)}
	}
	o.elections[kv.Key] = now
	out := LeaderChange{
		Election: kv.Key, Change: Elected, Revision: now.revision, Time: at,
		Term: info.Term, Token: info.Token, Leader: info.Leader, Last: info.Last,
	}
	switch {
	case info.Leader == nil:
		out.Change = Vacant
	case now.revision >= o.from && info.Leader.SinceRevision != now.revision:
		out.Change = Proclaimed
	}
	return out, nil
}

// after returns why a record cannot be the next one after another, given that all from a
// revision on are delivered; empty: it can.
func (s standing) after(before standing, known bool, from uint64) string {
	begins := !known || s.create != before.create
	switch {
	case known && s.revision <= before.revision:
		return "it is a duplicate"
	case begins && s.create >= from && (s.term != 1 || s.revision != s.create):
		return "the start of the term is missing"
	case begins && known && s.create <= before.revision:
		return "the election was recreated before its last observed revision"
	case begins:
	case s.term == before.term+1 && s.led, s.term == before.term && !s.led && before.led:
	case s.term == before.term && s.led && before.led && s.token == before.token:
	default:
		return "a change is missing"
	}
	return ""
}

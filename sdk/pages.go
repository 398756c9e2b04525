package sdk

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
)

const (
	// pageSize is how many locks, sessions or elections one request of a listing asks for,
	// and pageKeys how many keys.
	pageSize = 1000
	pageKeys = 10_000
)

// LockPages yields the locks whose names start with prefix, in name order and without their waiters. It yields
// pages of 1000, so it scales to millions of locks, and prefetches the next page. Each page is linearizable, but
// the pages are not one snapshot. The iteration stops after an error.
func (c *Client) LockPages(ctx context.Context, prefix string) iter.Seq2[[]LockInfo, error] {
	return pages(ctx, func(ctx context.Context, before []LockInfo) ([]LockInfo, bool, error) {
		q := &api.ListLocksRequest{Cell: c.cfg.Cell, Prefix: prefix, Limit: pageSize}
		if len(before) > 0 {
			q.After = before[len(before)-1].Name
		}
		resp, err := c.calls.do(ctx, "list locks", prefix, &api.Request{Op: &api.Request_ListLocks{ListLocks: q}}, repeatable)
		page, now := resp.GetListLocks(), time.Now()
		return each(page.GetLocks(), func(l *api.LockInfo) LockInfo { return lockInfoOf(l, now) }), page.GetMore() && len(page.GetLocks()) > 0, err
	})
}

// ElectionPages is like LockPages for elections, and omits their candidates. It yields the elections that have a
// leader, or whose last leader is still recorded.
func (c *Client) ElectionPages(ctx context.Context, prefix string) iter.Seq2[[]ElectionInfo, error] {
	return pages(ctx, func(ctx context.Context, before []ElectionInfo) ([]ElectionInfo, bool, error) {
		q := &api.ListElectionsRequest{Cell: c.cfg.Cell, Prefix: prefix, Limit: pageSize}
		if len(before) > 0 {
			q.After = before[len(before)-1].Name
		}
		resp, err := c.calls.do(ctx, "list elections", prefix, &api.Request{Op: &api.Request_ListElections{ListElections: q}}, repeatable)
		page, now := resp.GetListElections(), time.Now()
		return each(page.GetElections(), func(e *api.ElectionInfo) ElectionInfo { return electionInfoOf(e, now) }), page.GetMore() && len(page.GetElections()) > 0, err
	})
}

// SessionPages is like LockPages for sessions, and yields them in ID order.
func (c *Client) SessionPages(ctx context.Context) iter.Seq2[[]SessionInfo, error] {
	return c.SessionPagesOf(ctx, "")
}

// SessionPagesOf is like SessionPages for the sessions that one identity opened. Every identity may list its own
// sessions.
func (c *Client) SessionPagesOf(ctx context.Context, owner string) iter.Seq2[[]SessionInfo, error] {
	return pages(ctx, func(ctx context.Context, before []SessionInfo) ([]SessionInfo, bool, error) {
		q := &api.ListSessionsRequest{Cell: c.cfg.Cell, Limit: pageSize, Owner: owner}
		if len(before) > 0 {
			q.After = uint64(before[len(before)-1].ID)
		}
		resp, err := c.calls.do(ctx, "list sessions", "", &api.Request{Op: &api.Request_ListSessions{ListSessions: q}}, repeatable)
		page := resp.GetListSessions()
		return each(page.GetSessions(), sessionInfoOf), page.GetMore() && len(page.GetSessions()) > 0, err
	})
}

// RangePages yields the keys in a range in key order, all at the revision of the first page. Each page has up to
// 10,000 keys and about 2 MiB, and the next page is prefetched. The first page includes Count, unless [NoCount] is
// given. The iteration stops after an error, such as ErrCompacted if the revision is compacted meanwhile.
func (c *Client) RangePages(ctx context.Context, keys KeyRange, opts ...RangeOption) iter.Seq2[RangeResult, error] {
	asked := rangeRequest(keys, opts)
	if asked.Order != api.Order_ORDER_KEY || asked.Descending {
		err := invalid("range", keys.Key, "pages must be in key order: remove SortBy, or use Range with a limit")
		return func(yield func(RangeResult, error) bool) { yield(RangeResult{}, err) }
	}
	return func(yield func(RangeResult, error) bool) {
		from, revision, left := keys, asked.Revision, int(asked.Limit)
		pages(ctx, func(ctx context.Context, before RangeResult) (RangeResult, bool, error) {
			these := opts[:len(opts):len(opts)]
			if n := len(before.KVs); n > 0 {
				next := before.KVs[n-1].Key + "\x00"
				if next <= from.Key {
					return RangeResult{}, false, &Error{Op: "range", Name: shorten(keys.Key), Code: CodeInternal,
						Message: fmt.Sprintf("invalid response from the server: the page that starts at %q ends with the earlier key %q", shorten(from.Key), shorten(next))}
				}
				from.Key = next
				left -= n
				these = append(these, NoCount())
			}
			size := pageKeys
			if asked.Limit > 0 {
				size = min(size, left)
			}
			page, err := c.Range(ctx, from, append(these, AtRevision(revision), Limit(size))...)
			if revision == 0 {
				revision = page.Revision
			}
			return page, page.More && len(page.KVs) > 0 && (asked.Limit == 0 || len(page.KVs) < left), err
		})(yield)
	}
}

// pages yields pages of a listing, and requests the next one while the last one is used. ask gets
// the page before, at first none, and returns whether others follow.
func pages[P any](ctx context.Context, ask func(ctx context.Context, before P) (page P, more bool, err error)) iter.Seq2[P, error] {
	type answer struct {
		page P
		more bool
		err  error
	}
	return func(yield func(P, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var asking sync.WaitGroup
		defer asking.Wait()
		defer cancel()
		answers := make(chan answer, 1)
		request := func(before P) {
			asking.Go(func() {
				page, more, err := ask(ctx, before)
				answers <- answer{page, more, err}
			})
		}
		var none P
		request(none)
		for {
			a := <-answers
			if a.err != nil {
				yield(none, a.err)
				return
			}
			if a.more {
				request(a.page)
			}
			if !yield(a.page, nil) || !a.more {
				return
			}
		}
	}
}

// all joins the pages of a listing.
func all[T any](pages iter.Seq2[[]T, error]) ([]T, error) {
	out := []T{}
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		out = append(out, page...)
	}
	return out, nil
}

func each[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, x := range list {
		out[i] = convert(x)
	}
	return out
}

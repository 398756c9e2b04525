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
	// pageSize is the number of locks, sessions or elections per page of a listing. keyPageSize is the number of keys per page.
	pageSize    = 1000
	keyPageSize = 10_000
)

// LockPages yields the locks whose names start with prefix, in name order and without their waiters. It yields
// pages of 1000, so it scales to millions of locks, and prefetches the next page. Each page is linearizable, but
// the pages are not one snapshot. The iteration stops after an error.
func (c *Client) LockPages(ctx context.Context, prefix string) iter.Seq2[[]LockInfo, error] {
	return prefetchPages(ctx, func(ctx context.Context, before []LockInfo) ([]LockInfo, bool, error) {
		q := &api.ListLocksRequest{Cell: c.cfg.Cell, Prefix: prefix, Limit: pageSize}
		if len(before) > 0 {
			q.After = before[len(before)-1].Name
		}
		resp, err := c.calls.do(ctx, "list locks", prefix, &api.Request{Op: &api.Request_ListLocks{ListLocks: q}}, idempotent)
		page, now := resp.GetListLocks(), time.Now()
		return mapSlice(page.GetLocks(), func(l *api.LockInfo) LockInfo { return lockInfoOf(l, now) }), page.GetMore() &&
			len(page.GetLocks()) > 0, err
	})
}

// ElectionPages is like LockPages for elections, and omits their candidates. It yields the elections that have a
// leader, or whose last leader is still recorded.
func (c *Client) ElectionPages(ctx context.Context, prefix string) iter.Seq2[[]ElectionInfo, error] {
	return prefetchPages(ctx, func(ctx context.Context, before []ElectionInfo) ([]ElectionInfo, bool, error) {
		q := &api.ListElectionsRequest{Cell: c.cfg.Cell, Prefix: prefix, Limit: pageSize}
		if len(before) > 0 {
			q.After = before[len(before)-1].Name
		}
		resp, err := c.calls.do(ctx, "list elections", prefix, &api.Request{Op: &api.Request_ListElections{ListElections: q}}, idempotent)
		page, now := resp.GetListElections(), time.Now()
		return mapSlice(page.GetElections(), func(e *api.ElectionInfo) ElectionInfo { return electionInfoOf(e, now) }), page.GetMore() &&
			len(page.GetElections()) > 0, err
	})
}

// SessionPages is like LockPages for sessions, and yields them in ID order.
func (c *Client) SessionPages(ctx context.Context) iter.Seq2[[]SessionInfo, error] {
	return c.SessionPagesOf(ctx, "")
}

// SessionPagesOf is like SessionPages for the sessions that one identity opened. Every identity may list its own
// sessions.
func (c *Client) SessionPagesOf(ctx context.Context, owner string) iter.Seq2[[]SessionInfo, error] {
	return prefetchPages(ctx, func(ctx context.Context, before []SessionInfo) ([]SessionInfo, bool, error) {
		q := &api.ListSessionsRequest{Cell: c.cfg.Cell, Limit: pageSize, Owner: owner}
		if len(before) > 0 {
			q.After = uint64(before[len(before)-1].ID)
		}
		resp, err := c.calls.do(ctx, "list sessions", "", &api.Request{Op: &api.Request_ListSessions{ListSessions: q}}, idempotent)
		page := resp.GetListSessions()
		return mapSlice(page.GetSessions(), sessionInfoOf), page.GetMore() && len(page.GetSessions()) > 0, err
	})
}

// RangePages yields the keys in a range in key order, all at the revision of the first page. Each page has up to
// 10,000 keys and about 2 MiB, and the next page is prefetched. The first page includes Count, unless [NoCount] is
// given. The iteration stops after an error, such as ErrCompacted if the revision is compacted meanwhile.
func (c *Client) RangePages(ctx context.Context, keys KeyRange, opts ...RangeOption) iter.Seq2[RangeResult, error] {
	requested := rangeRequest(keys, opts)
	if requested.Order != api.Order_ORDER_KEY || requested.Descending {
		err := invalidArgument("range", keys.Key, "pages must be in key order: remove SortBy, or use Range with a limit")
		return func(yield func(RangeResult, error) bool) { yield(RangeResult{}, err) }
	}
	return func(yield func(RangeResult, error) bool) {
		from, revision, left := keys, requested.Revision, int(requested.Limit)
		prefetchPages(ctx, func(ctx context.Context, before RangeResult) (RangeResult, bool, error) {
			pageOpts := opts[:len(opts):len(opts)]
			if n := len(before.KVs); n > 0 {
				next := before.KVs[n-1].Key + "\x00"
				if next <= from.Key {
					return RangeResult{}, false, &Error{Op: "range", Name: truncateName(keys.Key), Code: CodeInternal,
						Message: fmt.Sprintf("invalid response from the server: the page that starts at %q ends with the earlier key %q",
							truncateName(from.Key), truncateName(next))}
				}
				from.Key = next
				left -= n
				pageOpts = append(pageOpts, NoCount())
			}
			size := keyPageSize
			if requested.Limit > 0 {
				size = min(size, left)
			}
			page, err := c.Range(ctx, from, append(pageOpts, AtRevision(revision), Limit(size))...)
			if revision == 0 {
				revision = page.Revision
			}
			return page, page.More && len(page.KVs) > 0 && (requested.Limit == 0 || len(page.KVs) < left), err
		})(yield)
	}
}

// prefetchPages yields the pages of a listing, and fetches the next page while the consumer handles the current page. fetch
// receives the previous page, or the zero value at first, and reports whether more pages follow.
func prefetchPages[P any](
	ctx context.Context, fetch func(ctx context.Context, before P) (page P, more bool, err error),
) iter.Seq2[P, error] {
	type result struct {
		page P
		more bool
		err  error
	}
	return func(yield func(P, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var fetching sync.WaitGroup
		defer fetching.Wait()
		defer cancel()
		results := make(chan result, 1)
		request := func(before P) {
			fetching.Go(func() {
				page, more, err := fetch(ctx, before)
				results <- result{page, more, err}
			})
		}
		var none P
		request(none)
		for {
			a := <-results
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

// collectPages concatenates all pages of a listing.
func collectPages[T any](pages iter.Seq2[[]T, error]) ([]T, error) {
	out := []T{}
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		out = append(out, page...)
	}
	return out, nil
}

func mapSlice[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, x := range list {
		out[i] = convert(x)
	}
	return out
}

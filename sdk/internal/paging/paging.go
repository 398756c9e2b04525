// Package paging fetches the pages of a listing.
package paging

import (
	"context"
	"iter"
	"sync"
)

// Size is the number of locks, sessions, elections or audit events per page.
const Size = 1000

// Prefetch yields the pages of a listing, and fetches the next page while the consumer handles the current page. fetch
// receives the previous page, or the zero value at first, and reports whether more pages follow.
func Prefetch[P any](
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

package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/conch-lock/conch/sdk/internal/paging"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestRangePagesReturnKeysOfOneRevisionInOrder checks that the pages of a range read return the keys of a single revision, in order and
// up to the limit, and that the cell counts the keys only once.
func TestRangePagesReturnKeysOfOneRevisionInOrder(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		const keys = 2*keyPageSize + 500
		f.mu.Lock()
		var names []string
		for i := range keys {
			names = append(names, fmt.Sprintf("k/%06d", i))
		}
		for some := range slices.Chunk(names, 100) {
			f.putKeys("", some...)
		}
		revision := f.lastRevision()
		f.mu.Unlock()
		for limit, pages := range map[int]int{0: 3, 10: 1, keyPageSize: 1, keyPageSize + 1: 2, keys: 3, keys + 1: 3} {
			f.mu.Lock()
			f.ranges = nil
			f.mu.Unlock()
			want := keys
			if limit > 0 {
				want = min(limit, keys)
			}
			n, more := 0, false
			for page, err := range c.RangePages(t.Context(), Prefix("k/"), Limit(limit)) {
				if err != nil {
					t.Fatal(err)
				}
				for _, kv := range page.KVs {
					if kv.Key != fmt.Sprintf("k/%06d", n) {
						t.Fatalf("key %d is %q, want \"k/%06d\"", n, kv.Key, n)
					}
					n++
				}
				more = page.More
			}
			wantEqual(t, fmt.Sprint("keys with limit ", limit), n, want)
			wantEqual(t, fmt.Sprint("the last page's More with limit ", limit), more, want < keys)
			wantEqual(t, fmt.Sprint("range requests with limit ", limit), len(f.ranges), pages)
			for i, q := range f.ranges {
				if first := i == 0; q.GetNoCount() == first || (q.GetRevision() == revision) == first {
					t.Errorf("the request for page %d has Revision %d and NoCount %t, want Revision %d and NoCount true only after page 0",
						i, q.GetRevision(), q.GetNoCount(), revision)
				}
			}
		}
		for _, err := range c.RangePages(t.Context(), Prefix("k/"), SortBy(ByKey, true)) {
			wantError(t, "RangePages in descending order", err, ErrInvalid)
		}
	})
}

// TestNextPageIsPrefetched checks that the next page is prefetched while the consumer processes the current page, and that no page is
// requested after the last page or after the consumer has stopped.
func TestNextPageIsPrefetched(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		asked, broken := 0, errors.New("broken")
		ask := func(_ context.Context, before int) (int, bool, error) {
			asked++
			if before != asked-1 {
				t.Errorf("page %d was requested after page %d, want after page %d", asked, before, asked-1)
			}
			if asked == 9 {
				return 0, false, broken
			}
			return asked, asked < 5 || asked > 5, nil
		}
		for page, err := range paging.Prefetch(t.Context(), ask) {
			synctest.Wait()
			if err != nil || asked != min(page+1, 5) {
				t.Errorf("at page %d, got %d page requests and the error %v, want %d requests and no error",
					page, asked, err, min(page+1, 5))
			}
		}
		asked = 0
		for page := range paging.Prefetch(t.Context(), ask) {
			if page == 2 {
				break
			}
		}
		if asked != 3 {
			t.Errorf("%d pages were requested for a consumer that stopped at page 2, want 3", asked)
		}
		asked = 5
		var last error
		for _, last = range paging.Prefetch(t.Context(), func(ctx context.Context, before int) (int, bool, error) {
			return ask(ctx, max(before, 5))
		}) {
		}
		if last != broken {
			t.Errorf("the last error that paging.Prefetch yielded is %v, want %q", last, broken)
		}
	})
}

package pgfence

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

func TestThousandShardsShareOneCheckAndOneWarning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var checked []int
		var warnings []string
		f := New(environment(), func(text string) { warnings = append(warnings, text) })
		f.monitor.check = func(_ context.Context, holders []*watchedHolder) error {
			checked = append(checked, len(holders))
			return io.EOF
		}
		for _, shards := range []int{1000, 1} {
			checked, warnings = nil, nil
			ctx, cancel := context.WithTimeout(t.Context(), 20*checkInterval+time.Second)
			var wg sync.WaitGroup
			for range shards {
				wg.Go(func() { f.Watch(ctx, Holder{}, func() bool { return true }) })
			}
			wg.Wait()
			cancel()
			time.Sleep(time.Hour)
			if want := slices.Repeat([]int{shards}, 20); !slices.Equal(checked, want) {
				t.Errorf("the checks covered %v holders, want %v", checked, want)
			}
			if len(warnings) != 1 {
				t.Errorf("20 failed checks caused the warnings %q, want one", warnings)
			}
		}
	})
}

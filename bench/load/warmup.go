package load

import (
	"context"
	"time"

	"github.com/conch-lock/conch/bench/system"
)

// The warm-up ends when maxFlatWindows consecutive windows have not been faster than the best earlier window by the factor
// minSpeedup.
const (
	maxFlatWindows = 4
	minSpeedup     = 1.05
)

// RunIn warms up servers that compile their code at run time. Every client acquires and releases its own lock until the
// servers stop getting faster, or until the duration most has passed. RunIn returns how long the warm-up took.
func RunIn(ctx context.Context, window, most time.Duration, cluster system.Cluster, clients []system.Client) (time.Duration, error) {
	begin := time.Now()
	best, since := 0.0, 0
	for since < maxFlatWindows && time.Since(begin) < most {
		samples, err := Cycles(ctx, Timing{Length: window}, cluster, clients)
		if err != nil {
			return 0, err
		}
		rate := valueOf(samples, "acquire+release")
		since++
		if rate > best*minSpeedup {
			best, since = rate, 0
		}
	}
	return time.Since(begin), nil
}

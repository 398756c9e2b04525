package load

import (
	"context"
	"fmt"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const clientsPerLock = 8

// Contention measures lock cycles when each lock is shared by a group of eight clients.
func Contention(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	w, err := runSteadyLoad(ctx, t, cluster, len(clients), func(ctx context.Context, i int, t *clientStats) error {
		unlock, err := clients[i].Lock(ctx, fmt.Sprintf("group-%d", i/clientsPerLock))
		if err != nil {
			return err
		}
		if err := unlock(ctx); err != nil {
			return err
		}
		t.countOperation()
		return nil
	})
	if err != nil {
		return nil, err
	}
	work := fmt.Sprintf("%d clients per lock, %s", clientsPerLock, formatCount(len(clients), "client"))
	return w.throughputSamples("contention", work, "acquire+release"), nil
}

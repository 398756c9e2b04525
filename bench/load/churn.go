package load

import (
	"context"
	"fmt"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	// churnRevisions is the history that Conch retains by default. A [system.Compacter] is compacted to the same length.
	churnRevisions = 500_000
	// churnSteps is how often Churn compacts and measures.
	churnSteps = 80
	// churnWindowSteps is the number of measurements in one result. Churn reports the last two windows, whose results are equal if the
	// memory has levelled off.
	churnWindowSteps = 10
)

// Churn acquires and releases n locks with unique names in a cluster that has had no other load, and measures the memory of the servers
// toward the end.
func Churn(ctx context.Context, cluster system.Cluster, sys system.System, recipe, n int) ([]table.Sample, error) {
	endpoints, err := system.LeaderFirst(ctx, cluster)
	if err != nil {
		return nil, err
	}
	fleet, err := sys.Dial(ctx, endpoints, recipe, min(n, memoryWorkers), memoryTTL)
	if err != nil {
		return nil, err
	}
	defer fleet.Close()
	var samples []table.Sample
	var window footprint
	perStep := max(1, n/churnSteps)
	for step := 1; step <= churnSteps; step++ {
		if err := forEachItem(ctx, fleet.Clients, (step-1)*perStep, step*perStep, cycleLock); err != nil {
			return nil, err
		}
		if c, ok := cluster.(system.Compacter); ok {
			if err := c.KeepRevisions(ctx, churnRevisions); err != nil {
				return nil, fmt.Errorf("compact the history: %w", err)
			}
		}
		if step <= churnSteps-2*churnWindowSteps {
			continue
		}
		now, err := readFootprint(ctx, cluster)
		if err != nil {
			return nil, err
		}
		window.resident += now.resident
		window.withDatabase += now.withDatabase
		if step%churnWindowSteps == 0 {
			work := "churn, " + formatCount(step*perStep, "cycle")
			samples = append(samples, window.samples(work, "memory of all servers", "MB", churnWindowSteps*1e6)...)
			window = footprint{}
		}
	}
	return samples, nil
}

func cycleLock(ctx context.Context, client system.Client, name string) error {
	unlock, err := client.Lock(ctx, name)
	if err != nil {
		return err
	}
	return unlock(ctx)
}

package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// Idle measures what idle sessions cost the servers. Idle opens the sessions on a cluster that has had no other load,
// waits for one TTL, and then measures for at least another TTL. A shorter window would be unreliable, because clients
// send their keep-alives in bursts.
func Idle(
	ctx context.Context, length time.Duration, cluster system.Cluster, sys system.System, recipe, sessions int, ttl time.Duration,
) ([]table.Sample, error) {
	endpoints, err := system.LeaderFirst(ctx, cluster)
	if err != nil {
		return nil, err
	}
	leader := slices.Index(cluster.Endpoints(), endpoints[0])
	before, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	opening := time.Now()
	open, err := sys.Idle(ctx, endpoints, recipe, sessions, ttl)
	if err != nil {
		return nil, err
	}
	defer open.Close()
	opened := time.Since(opening)
	if err := sleepOrFail(ctx, ttl, nil); err != nil { // After one TTL, the load of opening is over, and every session has been renewed.
		return nil, err
	}
	begin, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	measured := time.Now()
	if err := sleepOrFail(ctx, max(length, ttl), nil); err != nil {
		return nil, err
	}
	end, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	took := time.Since(measured)
	lost, err := open.Lost(ctx)
	if err != nil {
		return nil, err
	}
	row := func(measure, unit string, better table.Better) table.Row {
		return table.Row{
			Kind:    "idle",
			Work:    fmt.Sprintf("%s idle, TTL %v", formatCount(sessions, "session"), ttl),
			Measure: measure,
			Unit:    unit,
			Better:  better,
		}
	}
	used := end.since(begin)
	percent := func(u process.Usage) float64 { return 100 * u.CPU.Seconds() / took.Seconds() }
	perSession := func(bytes int64) float64 { return float64(bytes) / 1000 / float64(sessions) }
	return []table.Sample{
		{Row: row("CPU of the leader", "% of a core", table.Less), Value: percent(used.servers[leader])},
		{Row: row("CPU of all servers", "% of a core", table.Less), Value: percent(process.Total(used.servers))},
		{Row: row("CPU of all clients", "% of a core", table.Less), Value: percent(used.clients)},
		{
			Row:   row("memory per session on the leader", "KB", table.Less),
			Value: perSession(end.servers[leader].Memory - before.servers[leader].Memory),
		},
		{
			Row:   row("memory per session on all servers together", "KB", table.Less),
			Value: perSession(end.serverMemory() - before.serverMemory()),
		},
		{Row: row("memory of all servers", "MB", table.Less), Value: toMegabytes(end.serverMemory())},
		{Row: row("opened", "1/s", table.More), Value: float64(sessions) / opened.Seconds()},
		{Row: row("lost", "", table.Less), Value: float64(lost)},
	}, nil
}

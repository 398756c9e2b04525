package load

import (
	"context"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// footprint is the memory of all servers in bytes, and their CPU time.
type footprint struct {
	resident     int64
	withDatabase int64 // also counts the rest of a database file from which the servers read
	cpu          time.Duration
}

func readFootprint(ctx context.Context, cluster system.Cluster) (footprint, error) {
	each, err := process.Each(cluster.Servers())
	if err != nil {
		return footprint{}, err
	}
	total, database := process.Total(each), int64(0)
	if c, ok := cluster.(system.FileBacked); ok {
		database, err = c.NonResidentBytes(ctx)
	}
	return footprint{total.Memory, total.Memory + database, total.CPU}, err
}

func (f footprint) since(before footprint) footprint {
	return footprint{f.resident - before.resident, f.withDatabase - before.withDatabase, f.cpu - before.cpu}
}

// samples returns both measures of memory, divided by divisor.
func (f footprint) samples(work, measure, unit string, divisor float64) []table.Sample {
	return []table.Sample{
		memorySample(work, measure, unit, float64(f.resident)/divisor),
		memorySample(work, measure+", with the database file", unit, float64(f.withDatabase)/divisor),
	}
}

func memorySample(work, measure, unit string, value float64) table.Sample {
	return table.Sample{Row: table.Row{Kind: "memory", Work: work, Measure: measure, Unit: unit, Better: table.Less}, Value: value}
}

package sqltest

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
)

func median[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// BenchmarkTakeover advances the fence against 40 stale connections, whose transactions last up to 100 ms or up to 2 s.
// A series ends with the first advance that exceeds the timeout.
func BenchmarkTakeover(b *testing.B) {
	const timeout = 10 * time.Second
	server := startPostgres(b)
	for _, version := range []struct{ name, script string }{
		{"released", releasedFenceScript(b, released.Newest())}, {"current", server.fenceScript(b)},
	} {
		for _, hold := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
			b.Run(fmt.Sprintf("%s/%v", version.name, hold), func(b *testing.B) {
				config := raceConfig{advance: advanceBySQL, isolation: "READ COMMITTED", writers: 40, hold: hold}
				r := newRace(b, server, version.script, config)
				r.startWriters()
				timeouts := 0
				for b.Loop() {
					if timeouts > 0 {
						continue
					}
					err := r.tryTakeOver(b, timeout)
					if errors.Is(err, context.DeadlineExceeded) {
						timeouts++
					} else {
						requireNoError(b, err)
					}
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(median(r.durations).Seconds(), "median-s")
				b.ReportMetric(slices.Max(r.durations).Seconds(), "max-s")
				b.ReportMetric(float64(timeouts), "timeouts")
			})
		}
	}
}

// backendCPU returns the CPU time that the server has spent on the only connection of db.
func backendCPU(b *testing.B, db *sql.DB) (spent time.Duration) {
	b.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", queryInt(b, db, "SELECT pg_backend_pid()")))
	requireNoError(b, err)
	_, err = fmt.Sscan(string(stat), &spent)
	requireNoError(b, err)
	return spent
}

// BenchmarkWriteOverhead reports the server CPU time that protection adds to a write. Each round measures every variant and an
// unprotected table, so that a change in the machine's speed affects them alike.
func BenchmarkWriteOverhead(b *testing.B) {
	const writes = 2000
	server := startPostgres(b)
	script := server.fenceScript(b)
	open := func(statements ...string) *sql.DB {
		db := openDB(b, "pgx", server.DSN("app", server.newDatabase(b)))
		db.SetMaxOpenConns(1)
		execAll(b, db, "CREATE TABLE orders (id int)", "SET conch.token = 5")
		execAll(b, db, statements...)
		return db
	}
	const protect, advance = "CALL conch_fence_protect('orders', 'r')", "CALL conch_fence_advance('r', 5)"
	plain := open()
	variants := map[string]*sql.DB{
		"released": open(releasedFenceScript(b, released.Newest()), protect, advance),
		"current":  open(script, protect, advance),
		"1024-shards": open(script, "CALL conch_fence_protect('orders', 'r/*')",
			"INSERT INTO conch_fence SELECT 'r/' || i, i FROM generate_series(1, 1024) i", "ANALYZE conch_fence"),
	}
	for _, workload := range []struct{ name, afterWrite string }{{"first write", "COMMIT;"}, {"later write", ""}} {
		b.Run(workload.name, func(b *testing.B) {
			loop := fmt.Sprintf("DO $$ BEGIN FOR i IN 1..%d LOOP INSERT INTO orders VALUES (i); %s END LOOP; END $$",
				writes, workload.afterWrite)
			measureMicros := func(db *sql.DB) float64 {
				before := backendCPU(b, db)
				execAll(b, db, loop)
				return float64((backendCPU(b, db) - before).Microseconds()) / writes
			}
			added := map[string][]float64{}
			for b.Loop() {
				baseline := measureMicros(plain)
				for name, db := range variants {
					added[name] = append(added[name], measureMicros(db)-baseline)
				}
			}
			b.ReportMetric(0, "ns/op")
			for name, micros := range added {
				b.ReportMetric(median(micros), name+"-µs")
			}
			b.ReportMetric(median(added["current"])/median(added["released"]), "current/released")
		})
	}
}

// BenchmarkAdvance reports the server CPU time of an uncontended advance on an open connection. Each round measures every version.
func BenchmarkAdvance(b *testing.B) {
	server := startPostgres(b)
	scripts := map[string]string{"current": server.fenceScript(b), "released": releasedFenceScript(b, released.Newest())}
	for _, fences := range []int{10, 1_000_000} {
		b.Run(fmt.Sprint(fences), func(b *testing.B) {
			databases, micros := map[string]*sql.DB{}, map[string][]float64{}
			for version, script := range scripts {
				db := openDB(b, "pgx", server.DSN("app", server.newDatabase(b)))
				db.SetMaxOpenConns(1)
				execAll(b, db, script, "CREATE TABLE carts (id int)", "CALL conch_fence_protect('carts', 'customer/*')",
					fmt.Sprintf("INSERT INTO conch_fence SELECT 'customer/' || i, i FROM generate_series(1, %d) i", fences),
					"ANALYZE conch_fence")
				databases[version] = db
			}
			const advances = 5
			for token := fences + 1; b.Loop(); token += advances {
				for version, db := range databases {
					before := backendCPU(b, db)
					for i := range advances {
						execAll(b, db, fmt.Sprintf("CALL conch_fence_advance('customer/%d', %d)", i+1, token+i))
					}
					micros[version] = append(micros[version], float64((backendCPU(b, db)-before).Microseconds())/advances)
				}
			}
			b.ReportMetric(0, "ns/op")
			for version, values := range micros {
				b.ReportMetric(median(values), version+"-µs")
			}
		})
	}
}

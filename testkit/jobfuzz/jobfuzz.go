// Package jobfuzz provides the seeds and the resource limits for fuzz targets that read a job's record.
package jobfuzz

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cost"
)

const (
	// maxAllocatedBytes limits the memory that one record may allocate, including garbage.
	maxAllocatedBytes = 32 << 20
	// maxCPUTime limits the CPU time for one record. It detects work without a limit, so it is far above the slowest known record.
	maxCPUTime = time.Second
)

// Now is the time on the cluster's clock.
var Now = time.Date(2026, time.March, 14, 1, 0, 0, 0, time.UTC)

// Moved is a correction of the cluster's clock, which moves the runs of the seeds.
const Moved = -time.Hour

// Seeds returns the most expensive records known, by name.
func Seeds() map[string]string {
	return map[string]string{
		"empty runs":   record(500_000, func(int) string { return "{}" }),
		"empty fields": `{"runs":[]` + strings.Repeat(`,"":0`, 100_000) + "}",
		"deep":         strings.Repeat("[", 9000),
		"long time":    record(1, func(int) string { return `{"end":"` + strings.Repeat("\x7f", 500_000) + `"}` }),
		"long host": record(1, func(int) string {
			return `{"end":"2026-01-01T00:00:00Z","token":1,"host":"` + strings.Repeat("<", 500_000) + `"}`
		}),
		"long cron": record(1, func(int) string {
			return `{"end":"2026-01-01T00:00:00Z","tz":"UTC","cron":"` + strings.Repeat("1 ", 250_000) + `"}`
		}),
		"long replaced failure": record(1, func(int) string {
			text := strings.Repeat("<", 250_000)
			return `{"end":"2026-01-01T00:00:00Z","attempt":2,"replaced":{"host":"` + text + `","stderr":"` + text + `"}}`
		}),
		"long unknown field": record(1, func(int) string {
			return `{"end":"2026-01-01T00:00:00Z","token":1,"replaced":{"x":"` + strings.Repeat("<", 87_000) + `"}}`
		}),
		"many unknown fields": record(50, func(int) string {
			return `{"end":"2026-01-01T00:00:00Z","token":1,"replaced":{"x":1},"first":{"x":1},"x":"` + strings.Repeat("x", 10_300) + `"}`
		}),
		"long declared cron":    declared(strings.Repeat("1 ", 250_000), "2026-01-01", ""),
		"declared long ago":     declared("* * * * *", "1800-01-01", ""),
		"declared in year 9999": declared("0 0 1 1 *", "9999-12-31", ""),
		"declared rare due times": declared("0 23 29 2 */7", "1800-01-01",
			`{"begin":"1700-01-01T00:00:00Z","end":"9000-01-01T00:00:00Z","started":"1801-01-01T00:00:00Z"}`),
		"declared before a late run": declared("* * * * *", "2026-01-01",
			`{"begin":"2025-01-01T00:00:00Z","end":"9999-12-31T23:59:59Z","started":"9999-12-31T23:59:59Z","exit":0}`),
		"frequent due times": zigzag(func(i int) string { return fmt.Sprintf("%d 23 * * *", i+10) }),
		"rare due times":     zigzag(func(i int) string { return fmt.Sprintf("*/%d 23 29 2 */7", i+1) }),
	}
}

// record returns a daily job's record with n runs.
func record(n int, run func(i int) string) string {
	runs := make([]string, n)
	for i := range runs {
		runs[i] = run(i)
	}
	return `{"every_ms":86400000,"runs":[` + strings.Join(runs, ",") + "]}"
}

// declared returns a record with a declared schedule, which follows an overdue schedule.
func declared(expression, sinceDate, runs string) string {
	return fmt.Sprintf(`{"every_ms":86400000,"runs":[%s],"declared":{"cron":%q,"tz":"America/New_York","grace_ms":1,`+
		`"since":"%sT00:00:00Z","overdue":"1799-01-01T00:00:00Z","missed":9223372036854775807}}`, runs, expression, sinceDate)
}

// zigzag returns a record whose runs each have another schedule, and jump back and forth by thousands of years.
func zigzag(expression func(i int) string) string {
	return record(50, func(i int) string {
		started := fmt.Sprintf("%d-06-01T00:00:00Z", 2100+i%2*7000+i)
		return fmt.Sprintf(`{"end":%[1]q,"started":%[1]q,"called":%[1]q,"cron":%q,"tz":"America/New_York"}`, started, expression(i))
	})
}

// CheckCost runs f, and fails the test if f takes more memory or CPU time than one record may take.
func CheckCost(t *testing.T, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := cost.CPUTime()
	f()
	cpuTime := cost.CPUTime() - start
	runtime.ReadMemStats(&after)
	allocated := after.TotalAlloc - before.TotalAlloc
	t.Logf("%v of CPU time, %d KiB allocated", cpuTime, allocated>>10)
	if allocated > maxAllocatedBytes {
		t.Errorf("the record allocates %d bytes, want at most %d", allocated, maxAllocatedBytes)
	}
	if cpuTime > maxCPUTime {
		t.Errorf("the record takes %v of CPU time, want at most %v", cpuTime, maxCPUTime)
	}
}

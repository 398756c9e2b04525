package host

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/fstest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/internal/physicalmemory"
	"github.com/conch-lock/conch/testkit/bubble"
)

func TestCgroupMemoryLimitFindsLowestLimitInV1AndV2(t *testing.T) {
	files := func(pairs ...string) fstest.MapFS {
		m := fstest.MapFS{}
		for i := 0; i < len(pairs); i += 2 {
			m[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
		}
		return m
	}
	const own, mount = "proc/self/cgroup", "sys/fs/cgroup/"
	for _, x := range []struct {
		name  string
		files fstest.MapFS
		want  int64
	}{
		{"no cgroups", files(), 0},
		{"version 1", files(own, "4:memory:/a\n0::/\n", mount+"memory/a/memory.limit_in_bytes", "7\n"), 7},
		{"version 1 without a limit", files(own, "4:memory:/a\n", mount+"memory/a/memory.limit_in_bytes", "9223372036854771712\n"), 0},
		{
			"version 1 in a container",
			files(own, "5:cpu,cpuacct:/x\n4:memory:/docker/a\n", mount+"memory/memory.limit_in_bytes", "4096\n"), 4096,
		},
		{"version 1 with joint controllers", files(own, "4:cpu,memory:/a/b\n", mount+"cpu,memory/a/memory.limit_in_bytes", "4096\n"), 4096},
		{"version 1 below a hidden group", files(own, "4:memory:/pod/a\n", mount+"memory/memory.limit_in_bytes", "9223372036854771712\n",
			mount+"memory/memory.stat", "cache 1\nhierarchical_memory_limit 8192\nhierarchical_memsw_limit 2\n"), 8192},
		{"a container", files(own, "0::/\n", mount+"memory.max", "536870912\n", mount+"memory.high", "max\n"), 512 << 20},
		{"a unit of systemd", files(own, "0::/system.slice/conch.service\n",
			mount+"system.slice/conch.service/memory.max", "max\n", mount+"system.slice/conch.service/memory.high", "3000000\n", mount+
				"system.slice/memory.max", "4000000\n"), 3000000},
		{"a group above", files(own, "0::/a/b\n", mount+"a/b/memory.max", "5000000\n", mount+"a/memory.max", "4000000\n"), 4000000},
		{"a group out of sight", files(own, "0::/../b\n"), 0},
	} {
		if got, err := cgroupMemoryLimit(x.files); got != x.want || err != nil {
			t.Errorf("%s: cgroupMemoryLimit = %d, error %v, want %d and no error", x.name, got, err, x.want)
		}
	}
}

func TestGoMemoryLimitFollowsChangesOfCgroupLimit(t *testing.T) {
	type step struct {
		cgroup string
		want   int64
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for configured, steps := range map[int64][]step{
		math.MaxInt64: {
			{"10737418240", 9 << 30}, {"21474836480", 18 << 30}, {"unreadable", 18 << 30}, {"10737418240", 9 << 30}, {"max", math.MaxInt64},
		},
		12 << 30: {{"21474836480", 12 << 30}, {"10737418240", 9 << 30}, {"max", 12 << 30}},
	} {
		bubble.Test(t, func(t *testing.T) {
			debug.SetMemoryLimit(configured)
			limit := &fstest.MapFile{}
			limiter := newMemoryLimiter(fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": limit})
			for _, s := range steps {
				limit.Data = []byte(s.cgroup + "\n")
				ctx, cancel := context.WithTimeout(t.Context(), memoryPollInterval+time.Second)
				limiter.run(ctx, new(zerolog.Nop()))
				cancel()
				if got := debug.SetMemoryLimit(-1); got != s.want {
					t.Errorf("with GOMEMLIMIT %d and a cgroup limit of %s, the Go memory limit is %d, want %d",
						configured, s.cgroup, got, s.want)
				}
			}
		})
	}
}

func TestBudgetFollowsMachineUnlessCgroupIsLowerOrGOMEMLIMITIsSet(t *testing.T) {
	meminfo := &fstest.MapFile{Data: []byte("MemTotal: 8388608 kB\n")}
	machine := physicalmemory.Bytes(fstest.MapFS{"proc/meminfo": meminfo})
	if machine == 0 {
		t.Skip("the machine's memory is unknown on this system")
	}
	ofMachine := int64(machine - machine/10)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, x := range []struct {
		cgroup, variable string
		configured, want int64
	}{
		{"max", "", math.MaxInt64, ofMachine},
		{"unreadable", "", math.MaxInt64, ofMachine},
		{fmt.Sprint(2 * machine), "", math.MaxInt64, ofMachine},
		{"524288000", "", math.MaxInt64, 450 << 20},
		{"max", "100TiB", 100 << 40, 100 << 40},
		{"max", "400MiB", 400 << 20, 400 << 20},
		{"max", "off", math.MaxInt64, math.MaxInt64},
		{"524288000", "off", math.MaxInt64, 450 << 20},
	} {
		t.Setenv("GOMEMLIMIT", x.variable)
		debug.SetMemoryLimit(x.configured)
		files := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte(x.cgroup)}}
		files["proc/meminfo"] = meminfo
		if got, _ := newMemoryLimiter(files).apply(); got != x.want {
			t.Errorf("with GOMEMLIMIT=%q and a cgroup limit of %s, the budget is %d, want %d", x.variable, x.cgroup, got, x.want)
		}
	}
}

// An LXC container has no visible cgroup limit. Its /proc/meminfo comes from lxcfs, which can be down.
func TestBudgetFollowsMeminfoOfLXCContainer(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has /proc/meminfo")
	}
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	files := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/memory.max": {Data: []byte("max\n")}}
	limiter := newMemoryLimiter(files)
	for _, x := range []struct {
		meminfo string
		want    int64
	}{{"MemTotal: 512000 kB\n", 450 << 20}, {"", 450 << 20}, {"MemTotal: 1024000 kB\n", 900 << 20}} {
		files["proc/meminfo"] = &fstest.MapFile{Data: []byte(x.meminfo)}
		if got, _ := limiter.apply(); got != x.want {
			t.Errorf("with the meminfo %q, the budget is %d, want %d", x.meminfo, got, x.want)
		}
	}
}

package process

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Usage is the resource usage of one or more processes so far.
type Usage struct {
	CPU    time.Duration // user and system time of all threads
	Memory int64         // resident bytes
}

// Of reads the usage of one process.
func Of(pid int) (Usage, error) {
	// The process's CPU clock resolves short windows, unlike /proc/PID/stat with its steps of 10 ms. The clock's ID is built as
	// in clock_getcpuclockid(3).
	const schedulerClock = 2
	var cpu unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &cpu); err != nil {
		return Usage{}, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return Usage{}, err
	}
	var totalPages, residentPages int64
	if _, err := fmt.Sscan(string(statm), &totalPages, &residentPages); err != nil {
		return Usage{}, fmt.Errorf("parse /proc/%d/statm %q: %w", pid, statm, err)
	}
	return Usage{CPU: time.Duration(cpu.Nano()), Memory: residentPages * int64(os.Getpagesize())}, nil
}

// ResidentFileBytes returns how much of a process's resident memory belongs to mapped files whose paths end with suffix.
func ResidentFileBytes(pid int, suffix string) (total int64, err error) {
	smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	if err != nil {
		return 0, err
	}
	for _, mapping := range strings.Split(string(smaps), suffix+"\n")[1:] {
		_, rss, _ := strings.Cut(mapping, "\nRss:")
		var kiB int64
		if _, err := fmt.Sscan(rss, &kiB); err != nil {
			return 0, fmt.Errorf("parse /proc/%d/smaps: %w", pid, err)
		}
		total += kiB << 10
	}
	return total, nil
}

// Each reads the usage of each process. A process that has ended is an error.
func Each(all []*Process) ([]Usage, error) {
	var each []Usage
	for _, p := range all {
		u, err := Of(p.PID())
		if err != nil || !p.Running() {
			return nil, p.Complaint("its usage cannot be read")
		}
		each = append(each, u)
	}
	return each, nil
}

// Total returns the sum of the usages.
func Total(each []Usage) Usage {
	var sum Usage
	for _, u := range each {
		sum.CPU += u.CPU
		sum.Memory += u.Memory
	}
	return sum
}

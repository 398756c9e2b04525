package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// describeMachine returns lines that describe the machine on which the benchmark runs.
func describeMachine(data string) []string {
	out := []string{
		fmt.Sprintf("%d × %s", runtime.NumCPU(), readProperty("/proc/cpuinfo", "model name")),
		"memory " + readProperty("/proc/meminfo", "MemTotal"),
	}
	if release, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		out = append(out, "Linux "+strings.TrimSpace(string(release)))
	}
	if fs, err := exec.Command("df", "--output=source,fstype", data).Output(); err == nil {
		lines := strings.Split(strings.TrimSpace(string(fs)), "\n")
		out = append(out, "data on "+strings.Join(strings.Fields(lines[len(lines)-1]), ", "))
	}
	return append(out, runtime.Version())
}

// readProperty returns the value of the line "name : value" in a file.
func readProperty(file, name string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(string(text)) {
		if n, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(n) == name {
			return strings.TrimSpace(v)
		}
	}
	return "unknown"
}

// loadAverage returns the load averages over 1, 5 and 15 minutes. After the start of a run, the averages include the run's
// own processes.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	fields := strings.Fields(string(text))
	if err != nil || len(fields) < 3 {
		return "unknown"
	}
	return strings.Join(fields[:3], ", ")
}

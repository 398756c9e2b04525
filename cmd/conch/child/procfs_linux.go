package child

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// readProcFile reads a file into the storage of buffer, which may be nil. It needs fewer than half the system calls of os.ReadFile.
func readProcFile(path string, buffer []byte) ([]byte, error) {
	buffer = buffer[:0]
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return buffer, err
	}
	defer unix.Close(fd)
	for {
		buffer = slices.Grow(buffer, 512)
		n, err := unix.Read(fd, buffer[len(buffer):cap(buffer)])
		if n <= 0 {
			return buffer, err
		}
		buffer = buffer[:len(buffer)+n]
	}
}

// listIDs returns the IDs of the processes or threads in a directory of /proc.
func listIDs(dir string) (ids []int) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if id, err := strconv.Atoi(e.Name()); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// readProc reads /proc/PID/stat. ok is false if the process no longer exists.
func readProc(pid int) (p proc, ok bool) {
	b, err := readProcFile("/proc/"+strconv.Itoa(pid)+"/stat", nil)
	if err != nil {
		return proc{}, false
	}
	// The format is "pid (name) state parent group …". The name may contain any character, including ")".
	open, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	if open < 0 || end < open {
		return proc{}, false
	}
	f := strings.Fields(string(b[end+1:]))
	if len(f) < 20 {
		return proc{}, false
	}
	p = proc{pid: pid, zombie: f[0] == "Z" || f[0] == "X", stopped: f[0] == "T", startTicks: f[19], name: string(b[open+1 : end])}
	p.parent, _ = strconv.Atoi(f[1])
	p.group, _ = strconv.Atoi(f[2])
	return p, true
}

// processesByParent returns all visible processes, grouped by their parent's ID.
func processesByParent() map[int][]proc {
	byParent := make(map[int][]proc)
	for _, pid := range listIDs("/proc") {
		if p, ok := readProc(pid); ok {
			byParent[p.parent] = append(byParent[p.parent], p)
		}
	}
	return byParent
}

//go:build linux

package procs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A killed run leaves links, namespaces, mounts and directories behind, and the next run removes them. The names of links and
// namespaces contain the PID of the run, and each run directory has a file with the PID.

// ownerFile is the file in a run directory that contains the PID of the run.
const ownerFile = "run.pid"

// writeOwnerFile marks a directory as belonging to this process.
func writeOwnerFile(dir string) error {
	return os.WriteFile(filepath.Join(dir, ownerFile), []byte(strconv.Itoa(os.Getpid())), 0o644)
}

// runDirPattern matches the temporary directories of runs. A directory is removed at the end of its run, unless it contains keepFile.
const (
	runDirPattern = "conch-procs-*"
	keepFile      = "keep"
)

// preserveDir prevents the removal of a run directory, even if this process is killed.
func preserveDir(dir string) { _ = os.WriteFile(filepath.Join(dir, keepFile), nil, 0o600) }

// removeOrphanedDirs removes the temporary directories of runs that were killed before they found a problem. The caller must have
// unmounted the disks in those directories.
func removeOrphanedDirs(parent string, remove func(what string, how func() error)) {
	all, _ := filepath.Glob(filepath.Join(parent, runDirPattern, ownerFile)) // The pattern is valid.
	for _, file := range all {
		dir := filepath.Dir(file)
		_, err := os.Stat(filepath.Join(dir, keepFile))
		if pid, unread := os.ReadFile(file); unread == nil && processExited(string(pid)) && os.IsNotExist(err) {
			remove("folder "+dir, func() error { return os.RemoveAll(dir) })
		}
	}
}

// resourceNamePatterns match the names of the bridge, ports and namespaces of a run. The first group is the PID.
var resourceNamePatterns = []*regexp.Regexp{
	regexp.MustCompile(`^cpb_(\d+)$`), regexp.MustCompile(`^cpp_(\d+)-\d+$`),
	regexp.MustCompile(`^cpn_(\d+)-\d+$`),
}

// isOrphaned reports whether a link or namespace belongs to a run whose process has exited.
func isOrphaned(name string) bool {
	for _, r := range resourceNamePatterns {
		if m := r.FindStringSubmatch(name); m != nil {
			return processExited(m[1])
		}
	}
	return false
}

// processExited reports whether no process has the PID.
func processExited(pid string) bool {
	n, err := strconv.Atoi(strings.TrimSpace(pid))
	return err == nil && n > 0 && errors.Is(unix.Kill(n, 0), unix.ESRCH)
}

// removeLeftovers removes the resources that killed runs left behind, and returns a description of each resource.
func removeLeftovers(root bool) []string {
	var out []string
	remove := func(what string, how func() error) {
		if err := how(); err != nil {
			what = fmt.Sprintf("%s (failed: %v)", what, err)
		}
		out = append(out, what)
	}
	if root {
		removeOrphanedSystemResources(remove)
	}
	removeOrphanedDirs(os.TempDir(), remove)
	return out
}

// removeOrphanedSystemResources removes the links, namespaces and mounts of killed runs.
func removeOrphanedSystemResources(remove func(what string, how func() error)) {
	// Ports are removed before the namespaces that hold their peer devices. See network.destroyNetwork for the reason.
	for _, folder := range []string{"/sys/class/net", "/run/netns"} {
		entries, _ := os.ReadDir(folder) // The directory may not exist.
		for _, e := range entries {
			switch name := e.Name(); {
			case !isOrphaned(name):
			case folder == "/run/netns":
				remove("namespace "+name, func() error { return runProgram("ip", "netns", "del", name) })
			default:
				remove("link "+name, func() error { return runProgram("ip", "link", "del", name) })
			}
		}
	}
	mounts, _ := os.ReadFile("/proc/self/mounts")
	for _, mount := range orphanedDisks(string(mounts)) {
		remove("disk "+mount, func() error {
			d := &loopDisk{mount: mount}
			_ = d.thawWrites() // The run may have been killed while the disk was frozen.
			return unix.Unmount(mount, unix.MNT_DETACH)
		})
	}
}

// orphanedDisks returns the mount points of disks whose run has exited. The argument has the format of /proc/self/mounts. Unmounting a
// disk also frees its loop device.
func orphanedDisks(mounts string) []string {
	var out []string
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) < 3 || !strings.HasPrefix(f[0], "/dev/loop") || f[2] != "ext4" {
			continue
		}
		mount := unescape.Replace(f[1])
		if ok, _ := filepath.Match("n*.disk", filepath.Base(mount)); !ok {
			continue
		}
		if pid, err := os.ReadFile(filepath.Join(filepath.Dir(mount), ownerFile)); err == nil && processExited(string(pid)) {
			out = append(out, mount)
		}
	}
	return out
}

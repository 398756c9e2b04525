//go:build linux

package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockCanBeReleasedOnFullBtrfsAndXFSDisks checks that a node can still write to its log on a full file system. The other disk tests use
// ext4.
func TestLockCanBeReleasedOnFullBtrfsAndXFSDisks(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount a disk image")
	testenv.RequireRoot(t, "it mounts a disk image")
	t.Parallel()
	for _, fileSystem := range []string{"btrfs", "xfs"} {
		t.Run(fileSystem, func(t *testing.T) {
			disk := newDiskWith(t, fileSystem)
			c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
			must(t, err)
			closeAtCleanup(t, c)
			c.Nodes()[0].Data = filepath.Join(disk.mount, "data")
			startAll(t, c)
			session := cluster.MustOpenSession(t, dialCluster(t, c))
			held, err := session.Lock(timeoutContext(t, 30*time.Second), "job")
			must(t, err)
			if fileSystem == "btrfs" {
				expectLogWithoutCopyOnWrite(t, c.Nodes()[0].Data)
			}
			fillDisk(t, disk)
			must(t, held.Unlock(timeoutContext(t, 30*time.Second)))
		})
	}
}

func expectLogWithoutCopyOnWrite(t *testing.T, dataDir string) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dataDir, "cells", "default", "*", "*.wal"))
	must(t, err)
	if len(segments) == 0 {
		t.Fatal("the node has no WAL segment, want at least one")
	}
	for _, segment := range segments {
		if usesCopyOnWrite(t, segment) {
			t.Fatalf("%s uses copy-on-write, want it disabled by the file attribute FS_NOCOW_FL", segment)
		}
	}
}

func usesCopyOnWrite(t *testing.T, path string) bool {
	t.Helper()
	const noCopyOnWriteFlag = 0x00800000 // FS_NOCOW_FL
	file, err := os.Open(path)
	must(t, err)
	defer file.Close()
	flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS)
	must(t, err)
	return flags&noCopyOnWriteFlag == 0
}

// newDiskWith mounts a new file system of the given type, or skips the test if this machine cannot.
func newDiskWith(t *testing.T, fileSystem string) *loopDisk {
	t.Helper()
	d := &loopDisk{image: filepath.Join(t.TempDir(), "image"), mount: t.TempDir()}
	must(t, os.WriteFile(d.image, nil, 0o600))
	must(t, os.Truncate(d.image, 320<<20)) // XFS needs at least 300 MB.
	if out, err := exec.Command(programs.Path(t, "mkfs."+fileSystem), "-q", d.image).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.%s failed: %v: %s", fileSystem, err, out)
	}
	if err := d.remount(); err != nil {
		t.Skipf("%s cannot be mounted here: %v", fileSystem, err)
	}
	t.Cleanup(func() { _ = unix.Unmount(d.mount, unix.MNT_DETACH) })
	return d
}

// TestTimeZonesWorkWithoutSystemZoneinfo runs conch without the machine's time zone files, as in the container image.
func TestTimeZonesWorkWithoutSystemZoneinfo(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to hide the time zone files")
	testenv.RequireRoot(t, "it creates a mount namespace")
	t.Parallel()
	if out, err := exec.Command("unshare", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("cannot create a mount namespace: %v: %s", err, out)
	}
	dir := t.TempDir()
	run := func(zone string, args ...string) string {
		const hideFiles = `[ ! -d /usr/share/zoneinfo ] || mount -t tmpfs none /usr/share/zoneinfo && exec "$@"`
		cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"--mount", "sh", "-c", hideFiles, "sh", binary}, args...)...)
		cmd.Env = append(os.Environ(), "TZ="+zone, "CRON_TZ=", "ZONEINFO=", "GOROOT="+dir)
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	crontab := filepath.Join(dir, "crontab")
	must(t, os.WriteFile(crontab, []byte("# conch: report\n0 12 15 1 * true\n"), 0o600))
	got := run("America/Vancouver", "cron", "--check", crontab, "-o", "json")
	if want := "-01-15T12:00:00-07:00"; !strings.Contains(got, want) {
		t.Errorf("conch cron --check printed %q, want a due time that ends in %s, because Vancouver stays at UTC-7 in winter", got, want)
	}
	// A daily period uses time.Local, which package time loads separately.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	once := []string{"once", "report", "--every", "1d", "--endpoints", silent.Addr().String(), "--timeout", "10ms", "--", "true"}
	if got := run("America/Atlantis", once...); !strings.Contains(got, "unknown time zone") {
		t.Errorf("with TZ=America/Atlantis, conch once printed %q, want it to contain \"unknown time zone\"", got)
	}
	if got := run("America/Vancouver", once...); strings.Contains(got, "unknown time zone") {
		t.Errorf("with TZ=America/Vancouver, conch once printed %q, want no \"unknown time zone\" error", got)
	}
}

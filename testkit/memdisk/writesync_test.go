package memdisk

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
)

// TestWriteSyncInterleavedWithWriteAtKeepsFileContentCorrect checks that both implementations keep the guarantees of WriteSync when it is
// mixed with other writes, and compares the file contents with a byte array.
func TestWriteSyncInterleavedWithWriteAtKeepsFileContentCorrect(t *testing.T) {
	for seed := range uint64(20) {
		testWriteSync(t, disk.OS{}, t.TempDir(), seed)
		testWriteSync(t, New(), "/", seed)
	}
}

func testWriteSync(t *testing.T, fsys disk.FS, dir string, seed uint64) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	name := filepath.Join(dir, "log")
	f, err := fsys.Create(name)
	must(t, err)
	// The size is sometimes not a multiple of the block size, so that the last block is partial.
	want := make([]byte, (1<<20)+rng.IntN(2)*(8+rng.IntN(5000)))
	mustWrite(t, f, string(want), 0)
	must(t, f.Sync())
	end := 0
	for end < len(want) {
		p := make([]byte, min(1+rng.IntN([]int{300, 9000, 200_000}[rng.IntN(3)]), len(want)-end))
		for i := range p {
			p[i] = byte(rng.Uint32())
		}
		switch rng.IntN(8) {
		case 0: // a write and a separate sync
			mustWrite(t, f, string(p), int64(end))
			must(t, f.Sync())
		case 1: // an overwrite of existing bytes
			if end > 0 {
				at := rng.IntN(end)
				q := p[:min(len(p), end-at)]
				mustWrite(t, f, string(q), int64(at))
				must(t, f.Sync())
				copy(want[at:], q)
			}
			continue
		case 2: // as after a restart
			must(t, f.Close())
			f, err = fsys.Open(name)
			must(t, err)
			fallthrough
		default:
			must(t, disk.WriteSync(f, p, int64(end)))
		}
		copy(want[end:], p)
		end += len(p)
		if rng.IntN(16) == 0 {
			expectContent(t, f, string(want))
		}
	}
	expectContent(t, f, string(want))
	must(t, f.Close())
	if err := disk.WriteSync(f, []byte("x"), 0); !errors.Is(err, fs.ErrClosed) {
		t.Fatalf("WriteSync after Close = %v, want %v", err, fs.ErrClosed)
	}
}

// TestWriteSyncFailsIfFileIsUnsyncedOrNonZeroBytesFollow checks that the in-memory disk rejects uses of WriteSync that are not
// guaranteed to be safe on a real disk.
func TestWriteSyncFailsIfFileIsUnsyncedOrNonZeroBytesFollow(t *testing.T) {
	m := New()
	f, err := m.Create("/f")
	must(t, err)
	mustWrite(t, f, "0123456789", 0)
	if err := disk.WriteSync(f, []byte("x"), 10); !errors.Is(err, fs.ErrInvalid) {
		t.Errorf("WriteSync next to unsynced bytes = %v, want %v", err, fs.ErrInvalid)
	}
	must(t, f.Sync())
	if err := disk.WriteSync(f, []byte("x"), 8); !errors.Is(err, fs.ErrInvalid) {
		t.Errorf("WriteSync before bytes that are not zero = %v, want %v", err, fs.ErrInvalid)
	}
	must(t, disk.WriteSync(f, []byte("x"), 9))
	must(t, m.SyncDir("/"))
	m.Crash(DropUnsynced())
	if got, err := m.ReadFile("/f"); err != nil || !bytes.Equal(got, []byte("012345678x")) {
		t.Errorf("ReadFile after a crash returned %q and the error %v, want \"012345678x\" and no error", got, err)
	}
}

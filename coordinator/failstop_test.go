package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// failingFS is the real file system, but can fail the log's next fsync or write. The file system counts the operations on
// log files after the failure.
type failingFS struct {
	disk.FS
	arm    atomic.Int32 // 1: the next fsync, 2: the next write
	failed atomic.Bool
	after  atomic.Int32 // fsyncs and writes of the log after the failure
}

func (f *failingFS) Create(name string) (disk.File, error) {
	return f.wrapFile(name)(f.FS.Create(name))
}
func (f *failingFS) Open(name string) (disk.File, error) { return f.wrapFile(name)(f.FS.Open(name)) }

func (f *failingFS) wrapFile(name string) func(disk.File, error) (disk.File, error) {
	return func(file disk.File, err error) (disk.File, error) {
		if err != nil || !strings.Contains(name, "/log/") {
			return file, err
		}
		return failingFile{file, f}, nil
	}
}

// shouldFail reports whether this operation is the armed operation.
func (f *failingFS) shouldFail(kind int32) bool {
	if f.failed.Load() {
		f.after.Add(1)
	}
	if f.arm.CompareAndSwap(kind, 0) {
		f.failed.Store(true)
		return true
	}
	return false
}

type failingFile struct {
	disk.File
	fs *failingFS
}

func (f failingFile) Sync() error {
	if f.fs.shouldFail(1) {
		return syscall.EIO
	}
	return f.File.Sync()
}

func (f failingFile) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.shouldFail(2) {
		return 0, syscall.EIO
	}
	return f.File.WriteAt(p, off)
}

// TestNodeStopsAfterLogWriteFails checks that a node whose log cannot be written or fsynced acknowledges nothing that depends on the failed
// write, stops with the reason, and does not touch the log again. Writes that were acknowledged earlier survive a restart.
func TestNodeStopsAfterLogWriteFails(t *testing.T) {
	for kind, what := range map[int32]string{1: "fsync", 2: "write"} {
		t.Run(what, func(t *testing.T) {
			testnet.Run(t, func(t *testing.T) {
				fs := &failingFS{FS: disk.OS{}}
				c := newTestCluster(t, 1, func(cfg *Config) { cfg.FS = fs })
				a := connectClient(t, c.addressOf(0))
				var last uint64
				for i := range 20 {
					last = a.mustPut(fmt.Sprint("k", i), "v")
				}
				fs.arm.Store(kind)
				// Send many writes at once, so that some are queued behind the write that fails.
				var ids []uint64
				for i := range 50 {
					req := putRequest(fmt.Sprint("doomed", i), "v")
					a.mu.Lock()
					a.id++
					req.Id = a.id
					a.mu.Unlock()
					ids = append(ids, req.Id)
					if a.stream.Send(&api.ClientFrames{Requests: []*api.Request{req}}) != nil {
						break // the node has stopped
					}
				}
				<-c.nodes[0].Done()
				if err := c.nodes[0].Err(); !errors.Is(err, syscall.EIO) {
					t.Errorf("the node stopped with %v, want EIO", err)
				}
				a.awaitStreamEnd()
				// No entry was applied after the failed entry, and there is only one voter. The acknowledged writes must
				// therefore match the log, which is checked below.
				acked := map[string]uint64{}
				a.mu.Lock()
				for i, id := range ids {
					for _, r := range a.responses[id] {
						if r.GetError() == nil {
							acked[fmt.Sprint("doomed", i)] = r.GetTxn().GetRevision()
						}
					}
				}
				a.mu.Unlock()
				if len(acked) == len(ids) {
					t.Errorf("all %d writes were acknowledged after the log's %s failed, want at least one not to be", len(ids), what)
				}
				if n := fs.after.Load(); n > 0 {
					t.Errorf("the node made %d writes and fsyncs of the log after the failure, want 0", n)
				}
				_ = c.nodes[0].Close()
				fs.failed.Store(false)
				waitReady(t, c.startNode(0, nil))
				b := connectClient(t, c.addressOf(0))
				r := b.mustCall(&api.Request{
					Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}},
				}).GetRange()
				found := map[string]uint64{}
				for _, kv := range r.GetKvs() {
					found[string(kv.GetKey())] = kv.GetModRevision()
				}
				for key, revision := range acked {
					if found[key] != revision {
						t.Errorf("the key %s has revision %d after the restart, want the acknowledged revision %d",
							key, found[key], revision)
					}
				}
				if found["k19"] != last {
					t.Errorf("k19 has revision %d after the restart, want the acknowledged revision %d", found["k19"], last)
				}
			})
		})
	}
}

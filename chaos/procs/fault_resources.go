//go:build linux

package procs

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/sdk"
)

// rollingRestart returns a fault that restarts the nodes one by one.
func (fs *faultFactory) rollingRestart() *fault {
	return &fault{nodes: fs.allIndexes(), begin: func() error {
		for _, i := range fs.allIndexes() {
			f := fs.restartGracefully(i)
			if err := f.begin(); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(fs.ctx, readyTimeout)
			err := f.end(ctx)
			cancel()
			if err != nil {
				return err
			}
		}
		return nil
	}}
}

// limitOpenFiles returns a fault that lets a node open only two more file descriptors.
func (fs *faultFactory) limitOpenFiles() *fault {
	i := fs.pickNode()
	var was unix.Rlimit
	return &fault{nodes: []int{i}, length: fs.randomDuration(time.Second, 8*time.Second),
		begin: func() error {
			open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", fs.node(i).Pid()))
			if err != nil {
				return errNoEffect // The node has just exited.
			}
			fs.down[i].Store(true)
			if err := unix.Prlimit(fs.node(i).Pid(), unix.RLIMIT_NOFILE, nil, &was); err != nil {
				return errNoEffect
			}
			return unix.Prlimit(fs.node(i).Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(len(open) + 2), Max: was.Max}, nil)
		},
		end: func(ctx context.Context) error {
			if fs.node(i).Running() && was.Max > 0 {
				if err := unix.Prlimit(fs.node(i).Pid(), unix.RLIMIT_NOFILE, &was, nil); err != nil && err != syscall.ESRCH {
					return err
				}
			}
			return fs.restartIfExited(ctx, i, "having few files", exitTooManyFiles)
		}}
}

// blockLogOutput returns a fault that stops reading a node's log, and resets the node's connections so that the node has much to log.
// The node must keep serving.
func (fs *faultFactory) blockLogOutput() *fault {
	i := fs.pickNode()
	const timeout = 10 * time.Second
	return &fault{nodes: []int{i}, mustTolerate: true, length: fs.randomDuration(time.Second, 8*time.Second),
		begin: func() error {
			if err := fs.node(i).Mute(); err != nil || fs.net == nil {
				return err
			}
			defer fs.outages.recordOutage(outage{nodes: []string{fs.node(i).Name}, from: now()})()
			return fs.net.resetConnections(i)
		},
		end: func(ctx context.Context) error {
			defer fs.node(i).Unmute()
			ask, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			if err := probeNode(ask, fs.node(i).Endpoint); err != nil && ctx.Err() == nil {
				fs.history.Violation("node %s has not answered for %v while its log was not read: %v", fs.node(i).Name, timeout, err)
			}
			return nil
		}}
}

// probeNode sends a node a read that the node can serve without a quorum.
func probeNode(ctx context.Context, endpoint string) error {
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{endpoint}, Name: "ask", IgnoreLeader: true})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Range(ctx, sdk.One("no such key"), sdk.Serializable())
	return err
}

func (fs *faultFactory) cutPower(nodes ...int) *fault {
	return &fault{nodes: nodes, length: fs.randomDuration(0, 2*time.Second),
		begin: func() error {
			for _, i := range nodes {
				fs.down[i].Store(true)
			}
			for _, i := range nodes { // All disks lose power before any process is killed.
				if err := fs.disks[i].cutPower(); err != nil {
					return err
				}
			}
			for _, i := range nodes {
				if err := fs.killNode(i, "a power cut", exitDiskFailed); err != nil {
					return err
				}
			}
			return nil
		},
		end: func(ctx context.Context) error {
			for _, i := range nodes {
				if err := fs.disks[i].remount(); err != nil {
					return err
				}
			}
			return fs.restartNodes(ctx, nodes...)
		}}
}

// stallDisk returns a fault that blocks all writes and syncs of a node.
func (fs *faultFactory) stallDisk() *fault {
	i := fs.pickNode()
	return &fault{nodes: []int{i}, length: fs.randomDuration(100*time.Millisecond, 5*time.Second),
		begin: fs.disks[i].freezeWrites,
		end:   func(context.Context) error { return fs.disks[i].thawWrites() }}
}

// slowDownDisk returns a fault that repeatedly blocks a node's writes and syncs for a fraction of a second.
func (fs *faultFactory) slowDownDisk() *fault {
	i := fs.pickNode()
	length := fs.randomDuration(time.Second, 8*time.Second)
	stall := fs.randomDuration(10*time.Millisecond, 300*time.Millisecond)
	return &fault{nodes: []int{i}, begin: func() error {
		for since := time.Now(); time.Since(since) < length && fs.ctx.Err() == nil; {
			if err := fs.disks[i].freezeWrites(); err != nil {
				return err
			}
			time.Sleep(stall)
			if err := fs.disks[i].thawWrites(); err != nil {
				return err
			}
			time.Sleep(5 * time.Millisecond)
		}
		return nil
	}}
}

// failDisk returns a fault that makes every write and sync of a node fail. A node that writes must exit, because the node cannot know
// what is on the disk.
func (fs *faultFactory) failDisk() *fault {
	i := fs.pickNode()
	const timeout = 10 * time.Second
	return &fault{nodes: []int{i}, length: fs.randomDuration(0, 2*time.Second),
		begin: func() error {
			fs.down[i].Store(true)
			if err := fs.disks[i].cutPower(); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(fs.ctx, timeout)
			defer cancel()
			if _, err := fs.node(i).Ended(ctx); err != nil { // A node that is isolated has nothing to write.
				fs.history.Count("a node had nothing to write to its failed disk")
				if err := fs.killNode(i, "the failure of its disk", exitDiskFailed); err != nil {
					return err
				}
				return errNoEffect
			}
			fs.checkExit(i, "the failure of its disk", exitDiskFailed)
			return nil
		},
		end: func(ctx context.Context) error {
			if err := fs.disks[i].remount(); err != nil {
				return err
			}
			return fs.restartNodes(ctx, i)
		}}
}

// failOneSync returns a fault that makes a single sync of the Raft log fail. The node must exit even though later syncs would succeed,
// because the kernel reports lost writes only once.
func (fs *faultFactory) failOneSync() *fault {
	i := fs.pickNode()
	const timeout = 10 * time.Second
	return &fault{nodes: []int{i}, length: fs.randomDuration(0, 2*time.Second),
		begin: func() error {
			fs.down[i].Store(true)
			if err := os.WriteFile(fs.syncTriggers[i], nil, 0o600); err != nil {
				return err
			}
			since, err := now(), error(nil)
			for waiting := true; waiting; { // Time in which the host was stalled does not count.
				ctx, cancel := context.WithTimeout(fs.ctx, timeout)
				_, err = fs.node(i).Ended(ctx)
				cancel()
				_, statErr := os.Stat(fs.syncTriggers[i])
				took := now() - since
				waiting = err != nil && statErr != nil && fs.ctx.Err() == nil && took < maxProgressWait &&
					took-hostStallTime(fs.outages.listOutages(), since, now()) < timeout
			}
			if os.Remove(fs.syncTriggers[i]) == nil { // The node has not consumed the trigger file.
				fs.history.Count("a node had nothing to sync when a sync should fail")
				if err := fs.killNode(i, "a fault of a sync, without a sync"); err != nil {
					return err
				}
				return errNoEffect
			}
			if err != nil {
				if fs.ctx.Err() == nil {
					fs.history.Violation("node %s kept running for %v after a sync of its log had failed: see %s",
						fs.node(i).Name, (now() - since).Round(time.Second), fs.node(i).LogFile)
				}
				return fs.node(i).Kill()
			}
			fs.checkExit(i, "a failed sync of its log", exitSyncFailed)
			return nil
		},
		end: func(ctx context.Context) error { return fs.restartNodes(ctx, i) }}
}

// fillDisk returns a fault that fills the disk of a node.
func (fs *faultFactory) fillDisk() *fault {
	i := fs.pickNode()
	return &fault{nodes: []int{i}, length: fs.randomDuration(time.Second, 8*time.Second),
		begin: func() error {
			fs.down[i].Store(true)
			return fs.disks[i].fillFreeSpace()
		},
		end: func(ctx context.Context) error {
			if err := fs.disks[i].releaseFreeSpace(); err != nil {
				return err
			}
			return fs.restartIfExited(ctx, i, "a full disk", exitDiskFull)
		}}
}

package raftnode

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/raftnode/wal"
)

var (
	// ErrNotEmpty is returned if the target directory of a restore already contains data.
	ErrNotEmpty = errors.New("the data directory is not empty")
	// ErrUnfinished is returned if a restore failed and left files in the previously empty directory.
	ErrUnfinished = errors.New("failed to write the restored state")
)

// RestoreConfig describes a single-member group to create from a given state.
type RestoreConfig struct {
	// Identity is the node that will use the directory. Restore ignores the node ID and derives a new ID from the directory ID,
	// so that other nodes do not mistake the restored node for its predecessor.
	Identity Identity
	// Address is the peer address of the restored node.
	Address string
	FS      disk.FS
	Dir     string
	// Level is the lowest feature level that a binary must support to open the directory.
	Level int
	Group GroupID
	Cell  string
	// Index and Term identify the last entry included in State.
	Index, Term uint64
	State       SnapshotSource
}

// Restore initializes an empty data directory for a single-member group with the given state. A node that starts with this
// directory elects itself, and more members can then be added. After ErrUnfinished or a crash, the directory contains partial
// files, and no node starts with it.
func Restore(cfg RestoreConfig) error {
	return RestoreWith(cfg, func(NodeID) (SnapshotSource, int, error) { return cfg.State, cfg.Level, nil })
}

// RestoreWith is [Restore] for a state that depends on the new node's id. prepare returns the State and Level of cfg. It may
// write other files into the directory, which is locked and was found empty.
func RestoreWith(cfg RestoreConfig, prepare func(NodeID) (state SnapshotSource, level int, err error)) error {
	if err := validateCell(cfg.Cell); err != nil {
		return err
	}
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return fmt.Errorf("raftnode: cannot create data directory %s: %w", cfg.Dir, err)
	}
	lock, err := cfg.FS.Lock(path.Join(cfg.Dir, lockFile))
	if err != nil {
		return fmt.Errorf("raftnode: cannot use data directory %s: %w", cfg.Dir, err)
	}
	defer lock.Close()
	if err := checkEmpty(cfg.FS, cfg.Dir); err != nil {
		return err
	}
	d := &dataDir{fs: cfg.FS, path: cfg.Dir, self: cfg.Identity}
	if err := d.generateIdentity(); err != nil {
		return err
	}
	id := d.derivedNodeID()
	members, err := newMembership([]Member{{ID: id, Name: cfg.Identity.Name, Address: cfg.Address}})
	if err != nil {
		return err
	}
	d.stored.Node, d.stored.Joined, d.stored.InitializedCells = id.encoded(), true, []string{cfg.Cell}
	d.stored.Version = 2
	err = writeChecksummedJSON(cfg.FS, cfg.Dir, RestoringFile, d.stored)
	if err == nil {
		cfg.State, d.stored.MinLevel, err = prepare(id)
	}
	if err == nil {
		err = cfg.write(members)
	}
	if err == nil {
		err = d.commitRestore()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return nil
}

// commitRestore replaces RestoringFile with the identity file in one step.
func (d *dataDir) commitRestore() error {
	if err := writeChecksummedJSON(d.fs, d.path, RestoringFile, d.stored); err != nil {
		return err
	}
	if err := d.fs.Rename(path.Join(d.path, RestoringFile), path.Join(d.path, identityFile)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.path)
}

// ForceSingleVoter replaces the state of a group in the directory of a stopped node, and makes that node the only voter. The other members
// become learners. They receive the new state from this node, so Index and Term must be higher than any index and term that they
// have. Other groups in the directory are not changed. After a crash, the group has either its old state and voters,
// or the new state and voter.
func ForceSingleVoter(cfg RestoreConfig, members []Member) error {
	id, lock, err := LockStopped(cfg.FS, cfg.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if id.Cluster != cfg.Identity.Cluster || id.Node != cfg.Identity.Node {
		return fmt.Errorf("%w: %s belongs to node %v of cluster %x", ErrWrongDir, cfg.Dir, id.Node, id.Cluster)
	}
	next, err := newMembership([]Member{{ID: id.Node, Name: id.Name, Address: cfg.Address}})
	if err != nil {
		return err
	}
	for _, m := range members {
		if at, found := next.find(m.ID); !found {
			next.nodes = slices.Insert(next.nodes, at, Member{ID: m.ID, Name: m.Name, Address: m.Address})
			next.conf.Learners = append(next.conf.Learners, uint64(m.ID))
		}
	}
	return cfg.write(next)
}

// checkEmpty returns an error if the directory contains cells, or any file other than the lock file and RestoringFile.
func checkEmpty(filesystem disk.FS, dir string) error {
	names, err := filesystem.List(dir)
	if err != nil {
		return fmt.Errorf("raftnode: cannot list %s: %w", dir, err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == lockFile || name == RestoringFile })
	if len(names) > 0 {
		return fmt.Errorf("%w: %s contains the file %q; nothing was changed", ErrNotEmpty, dir, names[0])
	}
	switch _, err := filesystem.List(path.Join(dir, cellsDir)); {
	case err == nil:
		return fmt.Errorf("%w: %s contains the directory %q; nothing was changed", ErrNotEmpty, dir, cellsDir)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("raftnode: cannot list %s: %w", dir, err)
	}
	return nil
}

// write writes the snapshot, and a log that continues from the snapshot's index.
func (cfg *RestoreConfig) write(members membership) error {
	group := ReplicaConfig{
		Cluster: cfg.Identity.Cluster, Group: cfg.Group, FS: cfg.FS, Dir: path.Join(cfg.Dir, cellsDir, cfg.Cell),
		Tuning: Tuning{}.withDefaults(),
	}
	opened, err := openLog(group)
	if err != nil {
		return err
	}
	defer opened.log.Close()
	w, err := snapshot.Create(cfg.FS, snapshotDir(group.Dir), snapshot.Meta{
		Index: cfg.Index, Term: cfg.Term, Conf: members.encode(), Cluster: group.Cluster, Group: uint64(group.Group),
	})
	if err != nil {
		return err
	}
	defer w.Abort()
	if err := copyState(w, cfg.State); err != nil {
		return err
	}
	if _, err := w.Commit(); err != nil {
		return err
	}
	state := appendHardState(nil, newHardState(cfg.Term, 0, cfg.Index))
	return opened.log.Append(wal.Batch{State: state, Mark: wal.Mark{Index: cfg.Index, Term: cfg.Term}, Sync: true})
}

// copyState copies the whole snapshot source to w, and leaves the source open.
func copyState(w io.Writer, from SnapshotSource) error {
	buf := make([]byte, snapshotChunkBytes)
	for {
		piece, done := from.Next(buf)
		if _, err := w.Write(piece); err != nil || done {
			return err
		}
	}
}

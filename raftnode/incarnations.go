package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime/debug"
	"slices"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Incarnation describes one incarnation of a managed group's replica on this node. A group can leave a node and come back later as a
// new incarnation, which is a different Raft member.
type Incarnation struct {
	Cell  string  `json:"cell"`
	Group GroupID `json:"group"`
	// Number distinguishes this incarnation from all other incarnations of the group.
	Number uint16 `json:"number"`
	// Begun is set once the replica has had data. If its log is then missing, the log was lost.
	Begun bool `json:"begun,omitempty"`
	// Condemned is set if the replica is marked for removal: it never runs again, and its files are being deleted.
	Condemned bool `json:"condemned,omitempty"`
	// Differs is the log index at which the replica's state was found to differ from the majority's, or 0.
	Differs uint64 `json:"differs,omitempty"`
}

// maxIncarnations limits the replicas of managed groups in one data directory.
const maxIncarnations = 1000

// Incarnations is the durable list of this node's replicas of managed groups, which are all groups except the node's first. The list is
// stored in the identity file, so it cannot be lost separately. Every change is durable when its method returns.
//
// A replica that has voted must never start again without its data. So an incarnation is listed before it has files, and until
// all of its files are deleted. After that, only the stored placement version (see [Incarnations.RecordVersion]) keeps it from coming back.
type Incarnations struct{ dir *dataDir }

// Incarnations returns the list of this node's replicas of managed groups.
func (h *Host) Incarnations() Incarnations { return Incarnations{h.dir} }

// List returns the incarnations, and the highest placement version that was passed to RecordVersion or MarkForRemoval.
func (s Incarnations) List() (list []Incarnation, seen uint64) {
	s.dir.mu.Lock()
	defer s.dir.mu.Unlock()
	return slices.Clone(s.dir.stored.Incarnations), s.dir.stored.PlacementVersion
}

// Dir returns the directory of a cell's replica.
func (s Incarnations) Dir(cell string) string { return path.Join(s.dir.path, cellsDir, cell) }

// Add records a new incarnation. It fails if the cell already has an incarnation or log files on this node.
func (s Incarnations) Add(cell string, group GroupID, number uint16) error {
	if err := validateCell(cell); err != nil {
		return err
	}
	if group == 0 || group > maxIncarnationGroupID || number == 0 {
		return fmt.Errorf("raftnode: invalid replica number %d or Raft group ID %v: neither may be 0, and the group ID must be at most %v",
			number, group, GroupID(maxIncarnationGroupID))
	}
	if names, _ := s.dir.fs.List(path.Join(s.Dir(cell), logDirName)); len(names) > 0 {
		return fmt.Errorf("raftnode: %s contains the log of a cell that this node's list of cells (file %q) does not have; nothing was changed: move that directory elsewhere",
			s.Dir(cell), identityFile)
	}
	return s.updateIdentity(func(d *storedIdentity) error {
		if len(d.Incarnations) >= maxIncarnations ||
			slices.ContainsFunc(d.Incarnations, func(x Incarnation) bool { return x.Cell == cell || x.Group == group }) {
			return fmt.Errorf("raftnode: cell %q or group %v already exists on this node, or the node has reached its limit of %d cells",
				cell, group, maxIncarnations)
		}
		d.Incarnations = append(d.Incarnations, Incarnation{Cell: cell, Group: group, Number: number})
		return nil
	})
}

// Begin records that a replica has data. It must be called before the replica sends any message.
func (s Incarnations) Begin(group GroupID) error {
	if x, _ := s.find(group); x.Begun {
		return nil
	}
	return s.edit(group, 0, func(x *Incarnation) { x.Begun = true })
}

// RecordVersion records a version of the placement, which assigns replicas to nodes. The caller must not act on an older version
// afterwards.
func (s Incarnations) RecordVersion(version uint64) error { return s.edit(0, version, nil) }

// MarkForRemoval permanently marks a group's incarnation for removal, and records the placement version as RecordVersion does. The
// replica must have stopped.
func (s Incarnations) MarkForRemoval(group GroupID, version uint64) error {
	return s.edit(group, version, func(x *Incarnation) { x.Condemned = true })
}

// Remove deletes the files of an incarnation that is marked for removal, and then drops the incarnation from the list.
func (s Incarnations) Remove(group GroupID) error {
	x, _ := s.find(group)
	if !x.Condemned {
		return fmt.Errorf("raftnode: the files of Raft group %v were not deleted, because this node's replica is not marked for removal",
			group)
	}
	dir := s.Dir(x.Cell)
	for _, dir := range []string{path.Join(dir, logDirName), snapshotDir(dir), dir} {
		if err := removeDir(s.dir.fs, dir); err != nil {
			return fmt.Errorf("raftnode: cannot remove the files of cell %q: %w", x.Cell, err)
		}
	}
	return s.updateIdentity(func(d *storedIdentity) error {
		d.Incarnations = slices.DeleteFunc(d.Incarnations, func(x Incarnation) bool { return x.Group == group })
		return nil
	})
}

// removeDir removes the files of a directory durably, and then the directory if it can.
func removeDir(filesystem disk.FS, dir string) error {
	names, err := filesystem.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		err = errors.Join(err, filesystem.Remove(path.Join(dir, name)))
	}
	if err == nil {
		err = filesystem.SyncDir(dir)
	}
	_ = filesystem.Remove(dir) // a leftover empty directory does no harm
	return err
}

func (s Incarnations) find(group GroupID) (Incarnation, bool) {
	list, _ := s.List()
	if i := slices.IndexFunc(list, func(x Incarnation) bool { return x.Group == group }); i >= 0 {
		return list[i], true
	}
	return Incarnation{}, false
}

// edit applies f to the group's incarnation, if there is one, and raises the stored placement version to seen.
func (s Incarnations) edit(group GroupID, seen uint64, f func(*Incarnation)) error {
	return s.updateIdentity(func(d *storedIdentity) error {
		d.PlacementVersion = max(d.PlacementVersion, seen)
		if i := slices.IndexFunc(d.Incarnations, func(x Incarnation) bool { return x.Group == group }); i >= 0 {
			f(&d.Incarnations[i])
		}
		return nil
	})
}

// updateIdentity applies f to the identity and writes the identity file. After an error, the identity in memory is unchanged.
func (s Incarnations) updateIdentity(f func(*storedIdentity) error) error {
	d := s.dir
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.stored
	d.stored.Incarnations = slices.Clone(before.Incarnations)
	err := f(&d.stored)
	if err == nil {
		err = d.writeIdentity()
	}
	if err != nil {
		d.stored = before
	}
	return err
}

// checkStartable returns an error if the managed group must not start on this node, and otherwise reports whether the replica
// has had data.
func (s Incarnations) checkStartable(cfg GroupConfig) (begun bool, err error) {
	switch x, ok := s.find(cfg.ID); {
	case !ok || x.Cell != cfg.Cell || x.Number != cfg.Incarnation || x.Condemned:
		return false, fmt.Errorf(
			"raftnode: this node does not have replica %d of Raft group %v (cell %q): it was never created here, or was removed",
			cfg.Incarnation, cfg.ID, cfg.Cell)
	case x.Differs != 0:
		return false, fmt.Errorf("%w at entry %d", ErrStateDiverged, x.Differs)
	default:
		return x.Begun, nil
	}
}

// findIncarnation finds the replica of a cell in the directory of a stopped node.
func findIncarnation(filesystem disk.FS, dir, cell string) (Incarnation, error) {
	d := &dataDir{fs: filesystem, path: dir}
	if _, err := d.readIdentity(); err != nil {
		return Incarnation{}, err
	}
	for _, x := range d.stored.Incarnations {
		if x.Cell == cell && x.Begun && !x.Condemned {
			return x, nil
		}
	}
	return Incarnation{}, fmt.Errorf("raftnode: %s has no data of cell %.80q: use the data directory of a node that hosts the cell",
		dir, cell)
}

// incarnationMembersChanged is [Host.membersChanged] for a managed group. Its members do not affect the peer connections, which
// follow the members of the node's first group.
func (g *Group) incarnationMembersChanged(members []Member, removed []NodeID) {
	g.removedIDs.Store(&removed)
	if len(members) == 0 {
		return
	}
	if err := g.host.Incarnations().Begin(g.id); err != nil {
		panic(err) // the replica must not respond to peers now; see recoverPanic
	}
}

// RemovedMembers returns the sorted IDs of the members that were removed from a managed group. The caller must not modify the slice.
func (g *Group) RemovedMembers() []NodeID {
	if list := g.removedIDs.Load(); list != nil {
		return *list
	}
	return nil
}

// StopDiverged permanently stops a managed group's replica because its state differed from the majority's at the given log index.
func (g *Group) StopDiverged(index uint64) {
	err := g.host.Incarnations().edit(g.id, 0, func(x *Incarnation) { x.Differs = index })
	g.fail(errors.Join(fmt.Errorf("%w at entry %d", ErrStateDiverged, index), err))
}

// recoverPanic turns a panic in a managed group into an error that stops only that group. Otherwise one bad entry would
// repeatedly crash every process that applies it, with all other groups in the process. It must be called with defer.
func (g *Group) recoverPanic(err *error) {
	if g.cfg.Incarnation == 0 {
		return
	}
	p := recover()
	if p == nil {
		return
	}
	g.log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("panic in the Raft replica")
	if cause, ok := p.(error); ok {
		*err = fmt.Errorf("raftnode: panic: %w", cause)
	} else {
		*err = fmt.Errorf("raftnode: panic: %v", p)
	}
}

// DiskFailed reports whether err comes from a failed write or sync, which affects all groups on the disk. A corrupt, missing or
// unreadable file affects only its own group.
func DiskFailed(err error) bool {
	var failed *fs.PathError
	return errors.As(err, &failed) && !errors.Is(err, fs.ErrNotExist) &&
		!slices.Contains([]string{"open", "read", "stat", "list"}, failed.Op)
}

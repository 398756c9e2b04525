package coordinator

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// KeptDir in a data directory has the data from before a recovery.
	KeptDir = "before-recovery"
	// ownerFile names the node of a data directory. No node starts without it where data is.
	ownerFile = "identity"
)

// Survivor is the state of a stopped node whose cell has lost the majority of its nodes.
type Survivor struct {
	*Backup
	// Members are the names of all members of the cell, this node among them.
	Members []string `json:"members"`
	// Cells are the other cells of the cluster. They live on, and so the node keeps its id and the other members.
	Cells []string `json:"cells,omitempty"`

	cfg     RestoreConfig
	id      raftnode.Identity
	members []raftnode.Member
}

// ReadSurvivor reads the data directory of cfg, and leaves it as it is. The name of the node comes from there, and so
// does its address unless cfg has one. An empty Cluster is the default one.
func ReadSurvivor(cfg RestoreConfig) (*Survivor, error) {
	defaultTo(&cfg.Cluster, "conch")
	if err := finishRecovery(cfg.DataDir); err != nil {
		return nil, err
	}
	c := stoppedCell()
	id, members, err := raftnode.ReadStopped(cfg.DataDir, groupOfDefault, DefaultCell, c)
	if err == nil {
		err = belongs(id, cfg.DataDir, cfg.Cluster)
	}
	if err != nil {
		return nil, err
	}
	s := &Survivor{Backup: &Backup{BackupInfo: describe(c.Machine(), cfg.Cluster, DefaultCell, id.Name), machine: c.Machine()}, cfg: cfg, id: id, members: members}
	s.Stale, s.cfg.Name = true, id.Name
	s.count()
	for _, row := range c.Machine().Directory().Cells {
		if !row.Ended {
			s.Cells = append(s.Cells, row.Name)
		}
	}
	for _, m := range members {
		s.Members = append(s.Members, m.Name)
		if m.ID == id.Node || m.Name == id.Name && !m.Learner {
			defaultTo(&s.cfg.Peer, m.Address)
		}
	}
	slices.Sort(s.Members)
	s.Members = slices.Compact(s.Members)
	return s, nil
}

// Recover makes the node the only member of a new cell, which has its keys: see [Backup.Restore]. What only the lost
// nodes had is gone. The old data stays in KeptDir.
func (s *Survivor) Recover() (Restored, error) {
	dir := s.cfg.DataDir
	if _, err := os.Lstat(filepath.Join(dir, KeptDir)); !errors.Is(err, fs.ErrNotExist) {
		return Restored{}, errors.Join(err, fmt.Errorf("%s contains %s from an earlier recovery: move it elsewhere first; nothing was changed", dir, KeptDir))
	}
	if len(s.Cells) > 0 {
		return s.recoverInPlace()
	}
	cfg := s.cfg
	cfg.DataDir = filepath.Join(dir, raftnode.RecoveredDir)
	if err := os.RemoveAll(cfg.DataDir); err != nil { // of a recovery that was interrupted
		return Restored{}, err
	}
	r, err := s.Restore(cfg)
	if err != nil {
		return r, errors.Join(err, os.RemoveAll(cfg.DataDir))
	}
	if err := (disk.OS{}).MkdirAll(filepath.Join(dir, KeptDir)); err != nil {
		return r, err
	}
	return r, finishRecovery(dir)
}

// recoverInPlace renews `default` beside the other cells of the node. The other members stay without a vote, and take the new state
// when they hear from this one. KeptDir gets a backup of the old state.
func (s *Survivor) recoverInPlace() (Restored, error) {
	cfg, kept := s.cfg, filepath.Join(s.cfg.DataDir, KeptDir)
	if err := cfg.Check(); err != nil {
		return Restored{}, err
	}
	var old bytes.Buffer
	if err := writeBackup(s.machine, s.BackupInfo, &old); err != nil {
		return Restored{}, err
	}
	if err := s.renew(cfg, true); err != nil {
		return Restored{}, err
	}
	if err := (disk.OS{}).MkdirAll(kept); err != nil {
		return Restored{}, err
	}
	if err := replaceFile(disk.OS{}, filepath.Join(kept, DefaultCell+".snapshot"), old.Bytes()); err != nil {
		return Restored{}, err
	}
	index, term := s.machine.Applied()
	state := s.machine.Snapshot()
	defer state.Close()
	err := raftnode.Reform(raftnode.RestoreConfig{
		Identity: s.id, Address: cfg.Peer, FS: disk.OS{}, Dir: cfg.DataDir, Group: groupOfDefault, Cell: DefaultCell, Index: index, Term: term, State: state,
	}, s.members)
	return restored(s.machine, cfg), err
}

// finishRecovery puts new data that is complete in the place of the old. It can be interrupted and called again.
func finishRecovery(dir string) error {
	folder, err := os.OpenRoot(dir) // the owner of the directory cannot lead root out of it
	if err != nil {
		return err
	}
	defer folder.Close()
	if _, err := folder.Lstat(filepath.Join(raftnode.RecoveredDir, ownerFile)); err != nil {
		return nil // there is none
	}
	if _, err := folder.Lstat(KeptDir); err != nil {
		return nil // it had not begun
	}
	lock, err := disk.OS{}.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		return fmt.Errorf("cannot recover data directory %s while a node is using it: %w", dir, err)
	}
	defer lock.Close()
	// 1. The old data goes, its owner first, so that no node starts in between.
	const cells = "cells"
	if _, err := folder.Lstat(filepath.Join(KeptDir, cells)); err != nil { // it goes last: what is there later is new
		if err := moveAll(folder, ".", KeptDir, ownerFile, cells); err != nil {
			return err
		}
	}
	// 2. The new data comes, its owner last.
	if err := moveAll(folder, raftnode.RecoveredDir, ".", "", ownerFile); err != nil {
		return err
	}
	return folder.RemoveAll(raftnode.RecoveredDir)
}

// moveAll moves the data of a node between two directories of a folder, durably.
func moveAll(folder *os.Root, from, to, first, last string) error {
	entries, err := fs.ReadDir(folder.FS(), from)
	if err != nil {
		return err
	}
	rank := func(e fs.DirEntry) int {
		switch e.Name() {
		case first:
			return 0
		case last:
			return 2
		}
		return 1
	}
	slices.SortStableFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(rank(a), rank(b)) })
	for _, e := range entries {
		if slices.Contains([]string{"lock", lostAndFound, socketDir, raftnode.RecoveredDir, KeptDir}, e.Name()) {
			continue
		}
		if err := folder.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(disk.OS{}.SyncDir(filepath.Join(folder.Name(), from)), disk.OS{}.SyncDir(filepath.Join(folder.Name(), to)))
}

package backup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/internal/localsocket"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// PreRecoveryDir is the subdirectory of a data directory that preserves the data from before a recovery.
	PreRecoveryDir = "before-recovery"
	// identityFile names the node that owns a data directory. A node does not start on existing data without this file.
	identityFile = "identity"
)

// Survivor is the state of a stopped node whose cell has lost its quorum.
type Survivor struct {
	*Backup
	// Members are the names of all members of the cell, including this node.
	Members []string `json:"members"`
	// Cells are the other cells of the cluster. They keep running, so the node keeps its ID and its list of members.
	Cells []string `json:"cells,omitempty"`
	// Voters are the names of the voting members before the recovery.
	Voters []string `json:"voters"`
	// Hosted lists the other cells that have a replica on this node and have not been recovered here. It is set only for the
	// default cell.
	Hosted []HostedCell `json:"hosted,omitempty"`
	// RestoresVotes reports whether the former voters get their votes back automatically after a recovery in place.
	RestoresVotes bool `json:"-"`

	cfg     RestoreConfig
	id      raftnode.Identity
	members []raftnode.Member
	// replica and knownReplicas, the IDs of all replicas that the directory lists, are not set for the default cell.
	replica       raftnode.StoppedReplica
	knownReplicas []raftnode.NodeID
}

// HostedCell is a cell with the nodes that it is assigned to.
type HostedCell struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes"`
}

// ReadSurvivor reads the data directory of cfg for a recovery of the default cell. The node's name comes from the directory, and
// so does its address unless cfg has one. An empty Cluster means the default cluster name.
func ReadSurvivor(cfg RestoreConfig) (*Survivor, error) {
	cfg.Cluster = cmp.Or(cfg.Cluster, datadir.DefaultCluster)
	if err := finishRecovery(cfg.DataDir); err != nil {
		return nil, err
	}
	c := newOfflineCell()
	id, members, err := raftnode.ReadStopped(cfg.DataDir, datadir.DefaultGroup, machine.DefaultCell, c)
	if err == nil {
		err = checkCluster(id, cfg.DataDir, cfg.Cluster)
	}
	if err != nil {
		return nil, err
	}
	s := &Survivor{
		Backup:  &Backup{BackupInfo: Describe(c.Machine(), cfg.Cluster, machine.DefaultCell, id.Name), machine: c.Machine()},
		cfg:     cfg,
		id:      id,
		members: members,
	}
	s.Stale, s.cfg.Name = true, id.Name
	s.computeStats()
	s.RestoresVotes = c.Machine().Level() >= 5
	for _, row := range c.Machine().Directory().Cells {
		if row.Ended {
			continue
		}
		s.Cells = append(s.Cells, row.Name)
		_, err := raftnode.FindIncarnation(cfg.DataDir, row.Name)
		if err == nil && checkNoEarlierRecovery(cfg.DataDir, PreRecoveryFile(row.Name)) == nil {
			s.Hosted = append(s.Hosted, HostedCell{row.Name, machine.SeatNodeNames(row.Wanted)})
		}
	}
	for _, m := range members {
		if m.ID == id.Node || (m.Name == id.Name && !m.Learner) {
			s.cfg.Peer = cmp.Or(s.cfg.Peer, m.Address)
		}
	}
	s.setMembers(members)
	return s, nil
}

func (s *Survivor) setMembers(members []raftnode.Member) {
	for _, m := range members {
		s.Members = append(s.Members, m.Name)
		if !m.Learner {
			s.Voters = append(s.Voters, m.Name)
		}
	}
	s.Members, s.Voters = slices.Compact(slices.Sorted(slices.Values(s.Members))), slices.Compact(slices.Sorted(slices.Values(s.Voters)))
}

// PreRecoveryFile returns the path, within a data directory, of the backup that an in-place recovery saves of a cell.
func PreRecoveryFile(cell string) string { return filepath.Join(PreRecoveryDir, cell+".snapshot") }

// checkNoEarlierRecovery returns an error if an earlier recovery has left a file or directory of this name.
func checkNoEarlierRecovery(dir, name string) error {
	if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err,
			fmt.Errorf("%s contains %s from an earlier recovery: move it elsewhere first; nothing was changed", dir, name))
	}
	return nil
}

// Recover makes the node the only member of a new cell with the same keys, as [Backup.Restore] does. Writes that only the lost
// nodes had are gone. The old data is preserved in PreRecoveryDir.
func (s *Survivor) Recover() (Restored, error) {
	dir := s.cfg.DataDir
	if s.Cell != machine.DefaultCell || len(s.Cells) > 0 {
		return s.recoverInPlace()
	}
	if err := checkNoEarlierRecovery(dir, PreRecoveryDir); err != nil {
		return Restored{}, err
	}
	cfg := s.cfg
	cfg.DataDir = filepath.Join(dir, raftnode.RecoveredDir)
	if err := os.RemoveAll(cfg.DataDir); err != nil { // left by an interrupted recovery
		return Restored{}, err
	}
	r, err := s.Restore(cfg)
	if err != nil {
		return r, errors.Join(err, os.RemoveAll(cfg.DataDir))
	}
	if err := (disk.OS{}).MkdirAll(filepath.Join(dir, PreRecoveryDir)); err != nil {
		return r, err
	}
	return r, finishRecovery(dir)
}

// recoverInPlace recovers one cell without touching the node's other cells, and saves a backup of the old state in [PreRecoveryFile].
// The other members of the default cell become learners, and receive the new state when they reconnect. For other cells, see
// [ReadCellSurvivor].
func (s *Survivor) recoverInPlace() (Restored, error) {
	cfg := s.cfg
	if err := cmp.Or(checkNoEarlierRecovery(cfg.DataDir, PreRecoveryFile(s.Cell)), cfg.Check()); err != nil {
		return Restored{}, err
	}
	var old bytes.Buffer
	if err := writeBackup(s.machine, s.BackupInfo, &old); err != nil {
		return Restored{}, err
	}
	dueJobs, err := s.resetForNewCell(cfg, nil, true)
	if err != nil {
		return Restored{}, err
	}
	if err := (disk.OS{}).MkdirAll(filepath.Join(cfg.DataDir, PreRecoveryDir)); err != nil {
		return Restored{}, err
	}
	if err := datadir.ReplaceFile(disk.OS{}, filepath.Join(cfg.DataDir, PreRecoveryFile(s.Cell)), old.Bytes()); err != nil {
		return Restored{}, err
	}
	if err := datadir.MarkRestored(disk.OS{}, cfg.DataDir, cfg.Cluster, s.Cell); err != nil {
		return Restored{}, err
	}
	index, term := s.machine.Applied()
	state := s.machine.Snapshot()
	defer state.Close()
	if s.Cell != machine.DefaultCell {
		return describeRestored(s.machine, cfg, dueJobs), s.replica.Recover(index, term, state, s.knownReplicas)
	}
	err = raftnode.ForceSingleVoter(raftnode.RestoreConfig{
		Identity: s.id,
		Address:  cfg.Peer,
		FS:       disk.OS{},
		Dir:      cfg.DataDir,
		Group:    datadir.DefaultGroup,
		Cell:     machine.DefaultCell,
		Index:    index,
		Term:     term,
		State:    state,
	}, s.members)
	return describeRestored(s.machine, cfg, dueJobs), err
}

// finishRecovery replaces the old data with the recovered data, if the recovered data is complete. It can be interrupted and
// called again.
func finishRecovery(dir string) error {
	folder, err := os.OpenRoot(dir) // symbolic links in the directory cannot redirect a recovery that runs as root
	if err != nil {
		return err
	}
	defer folder.Close()
	if _, err := folder.Lstat(filepath.Join(raftnode.RecoveredDir, identityFile)); err != nil {
		return nil // no complete recovered data exists
	}
	if _, err := folder.Lstat(PreRecoveryDir); err != nil {
		return nil // the replacement has not started
	}
	lock, err := disk.OS{}.Lock(filepath.Join(dir, lockFile))
	if err != nil {
		return fmt.Errorf("cannot recover data directory %s while a node is using it: %w", dir, err)
	}
	defer lock.Close()
	// 1. Move the old data away, the identity file first, so that no node can start in between.
	// The cells directory moves last, so if it has moved, the remaining files are new.
	if _, err := folder.Lstat(filepath.Join(PreRecoveryDir, datadir.CellsDir)); err != nil {
		if err := moveEntries(folder, ".", PreRecoveryDir, identityFile, datadir.CellsDir); err != nil {
			return err
		}
	}
	// 2. Move the recovered data in, the identity file last.
	if err := moveEntries(folder, raftnode.RecoveredDir, ".", "", identityFile); err != nil {
		return err
	}
	return folder.RemoveAll(raftnode.RecoveredDir)
}

// moveEntries durably moves a node's files between two directories under folder. The entries named first and last move first and
// last.
func moveEntries(folder *os.Root, from, to, first, last string) error {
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
		if slices.Contains([]string{lockFile, lostAndFound, localsocket.DirName, raftnode.RecoveredDir, PreRecoveryDir}, e.Name()) {
			continue
		}
		if err := folder.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(disk.OS{}.SyncDir(filepath.Join(folder.Name(), from)), disk.OS{}.SyncDir(filepath.Join(folder.Name(), to)))
}

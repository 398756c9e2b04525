package backup

import (
	"cmp"
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/internal/hostport"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// RestoreConfig describes the node that a backup is restored to.
type RestoreConfig struct {
	// DataDir is the node's data directory, which must be empty or missing, or hold an unfinished restore.
	DataDir string
	// Name, Cluster and Peer are the node's name, the cluster name and the node's peer address. Cluster defaults to the backup's
	// cluster.
	Name, Cluster, Peer string
	// Above is a number that new fencing tokens, revisions and session IDs must exceed, because an external resource has seen
	// it. 0 means that no such number is known.
	Above uint64
	// Administrator, if not nil, is an access token for the identity admin. It replaces all credentials and passwords in the
	// backup.
	Administrator *accesstoken.Token
	// Blocked lists identities that were blocked after the backup was taken, and that the new cell must reject.
	Blocked []string
	// FindLater, if not nil, returns the newest backup that continues a cell's backup, or nil. The new cell keeps its revocations.
	FindLater func(*Backup) *Access
	// Settings override the settings in the backup. A zero field keeps the backup's value.
	Settings store.Settings
}

// stateChanges returns the changes that cfg makes to the state of a backup that is restored now.
func (cfg RestoreConfig) stateChanges() machine.Renewal {
	r := machine.Renewal{Millis: time.Now().UnixMilli(), Blocked: cfg.Blocked, Settings: cfg.Settings}
	if t := cfg.Administrator; t != nil {
		r.Administrator = &rbac.Credential{ID: t.ID(), Identity: rbac.Administrator, Hash: t.Hash()}
	}
	return r
}

// Check validates the names, the peer address and the blocked identities.
func (cfg RestoreConfig) Check() error {
	if err := peers.CheckName(cfg.Name); err != nil {
		return fmt.Errorf("node name: %w", err)
	}
	if cfg.Cluster != "" {
		if err := peers.CheckName(cfg.Cluster); err != nil {
			return fmt.Errorf("cluster name: %w", err)
		}
	}
	if err := hostport.Check(cfg.Peer, false); err != nil {
		return fmt.Errorf("peer address: %w", err)
	}
	for _, name := range cfg.Blocked {
		if err := rbac.CheckIdentity(name); err != nil {
			return err
		}
	}
	return nil
}

// Restored describes the initial state of a restored or recovered cell.
type Restored struct {
	Cluster  string `json:"cluster"`
	Name     string `json:"name"`
	Revision uint64 `json:"revision"`
	Token    uint64 `json:"token"`
	// Keys is the number of restored keys. Keys that belonged to a session are not restored.
	Keys int `json:"keys"`
	// AccessTokens lists the backup's access tokens that the new cell accepts. Some may have been revoked after the backup.
	AccessTokens []AccessToken `json:"access_tokens,omitempty"`
	// LaterBackup is the backup whose revocations the new cell has kept, or nil.
	LaterBackup *LaterBackup `json:"later_backup,omitempty"`
	// Judges is true if the new cell authorizes requests. Identities may have been blocked after the backup.
	Judges bool `json:"-"`
	// RestoredCells lists the other cells that were restored. OmittedCells lists the old cluster's cells that were not restored.
	RestoredCells []RestoredCell `json:"restored_cells,omitempty"`
	OmittedCells  []string       `json:"omitted_cells,omitempty"`
	// FormerNodes are the members of the old cluster. They are known only if other cells were restored.
	FormerNodes []FormerNode `json:"former_nodes,omitempty"`
	// DueJobs names the jobs whose current period has no successful run in the backup. They alert, and do not run again in this period.
	DueJobs []string `json:"due_jobs,omitempty"`
}

// AccessToken identifies an access token, without its secret.
type AccessToken struct {
	ID       string `json:"id"`
	Identity string `json:"identity"`
}

// validAccessTokens lists the access tokens that m accepts.
func validAccessTokens(m *machine.Machine) (list []AccessToken) {
	t := m.PermissionTable()
	t.Each(rbac.KeyCredential, "", func(_ string, x rbac.Item) bool {
		if c := x.(*rbac.Credential); t.Valid(c.Identity, c.ID, int64(m.Now())) {
			list = append(list, AccessToken{c.ID, c.Identity})
		}
		return true
	})
	return list
}

// Restore initializes an empty data directory as the first node of a new cell. The cell has the backup's keys, and higher
// fencing tokens and revisions than the old cell. Sessions, nodes and data directories of the old cell cannot join the new cell.
// Restore modifies b, so b can be restored only once.
func (b *Backup) Restore(cfg RestoreConfig) (Restored, error) {
	return b.RestoreCluster(cfg, func() (*Backup, error) { return nil, io.EOF })
}

// RestoreCluster is [Backup.Restore] for a backup of the default cell together with backups of other cells. next returns those
// backups one at a time, and then io.EOF; RestoreCluster closes each. The cells start on the restored node, and move to their
// former nodes as those nodes join. cfg.Settings applies only to the default cell. If cfg.Administrator is set, the other cells
// lose all their credentials and get no new credential.
func (b *Backup) RestoreCluster(cfg RestoreConfig, next func() (*Backup, error)) (Restored, error) {
	cfg.Cluster = cmp.Or(cfg.Cluster, b.Cluster)
	if err := cfg.Check(); err != nil {
		return Restored{}, err
	}
	var r Restored
	err := cfg.Reserve(func() (err error) {
		r, err = b.writeDataDir(cfg, next)
		return err
	})
	return r, err
}

// writeDataDir is [Backup.RestoreCluster] for a reserved data directory.
func (b *Backup) writeDataDir(cfg RestoreConfig, next func() (*Backup, error)) (Restored, error) {
	m := b.machine
	cells := &cellRestore{cfg: cfg, oldDirectory: m.Directory()}
	withdrawn, later := cfg.withdrawnSince(b)
	dueJobs, err := b.resetForNewCell(cfg, withdrawn, false)
	if err != nil {
		return Restored{}, err
	}
	index, term := m.Applied()
	var state *store.Snapshot
	err = raftnode.RestoreWith(raftnode.RestoreConfig{
		Identity: raftnode.Identity{Cluster: datadir.ClusterID(cfg.Cluster), Node: datadir.NodeID(cfg.Cluster, cfg.Name), Name: cfg.Name},
		Address:  cfg.Peer,
		FS:       disk.OS{},
		Dir:      cfg.DataDir,
		Group:    datadir.DefaultGroup,
		Cell:     machine.DefaultCell,
		Index:    index,
		Term:     term,
	}, func(id raftnode.NodeID) (raftnode.SnapshotSource, int, error) {
		if err := cells.restoreCells(m, machine.Node{ID: uint64(id), Name: cfg.Name, Voter: true}, next); err != nil {
			return nil, 0, err
		}
		if err := datadir.MarkRestored(disk.OS{}, cfg.DataDir, cfg.Cluster, machine.DefaultCell); err != nil {
			return nil, 0, err
		}
		state = m.Snapshot()
		return state, int(m.Level()), nil
	})
	if state != nil {
		state.Close()
	}
	if err != nil {
		return Restored{}, err
	}
	r := describeRestored(m, cfg, dueJobs)
	r.LaterBackup = later
	if cfg.Administrator != nil {
		r.AccessTokens = nil
	}
	cells.addToResult(&r)
	return r, nil
}

// resetForNewCell gives the state a new random identity, ends its sessions, and advances its counters. It returns the result of
// recordUnknownRuns.
func (b *Backup) resetForNewCell(cfg RestoreConfig, withdrawn []rbac.Change, inPlace bool) (dueJobs []string, err error) {
	var incarnation [8]byte
	if _, err := crand.Read(incarnation[:]); err != nil {
		return nil, fmt.Errorf("cannot generate a random id for the restored cluster: %w", err)
	}
	renewal := cfg.stateChanges()
	renewal.Withdrawn = withdrawn
	renewal.CellIncarnation, renewal.Above, renewal.InPlace = binary.LittleEndian.Uint64(incarnation[:])|1, cfg.Above, inPlace
	dueJobs, err = recordUnknownRuns(b.machine, time.UnixMilli(renewal.Millis))
	if err != nil {
		return nil, err
	}
	return dueJobs, b.machine.Renew(renewal)
}

func describeRestored(m *machine.Machine, cfg RestoreConfig, dueJobs []string) Restored {
	return Restored{
		Cluster:      cfg.Cluster,
		Name:         cfg.Name,
		Revision:     m.Store().Revision(),
		Token:        uint64(m.LastToken()),
		Keys:         int(m.Store().Len(store.Keys)),
		AccessTokens: validAccessTokens(m),
		DueJobs:      dueJobs,
		Judges:       m.PermissionTable().Mode().Enabled(),
	}
}

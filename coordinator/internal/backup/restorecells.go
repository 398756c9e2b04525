package backup

import (
	crand "crypto/rand"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/raftnode/disk"
)

// RestoredCell describes a restored cell other than the default cell.
type RestoredCell struct {
	Name string `json:"name"`
	// On lists the nodes that the cell is pinned to. It is empty if the cell runs on the voters of `default`.
	On []string `json:"on,omitempty"`
	// Token is a number that the cell's fencing tokens exceed; 0 if the cluster has yet to choose it.
	Token uint64 `json:"token,omitempty"`
	// AccessTokens lists the backup's access tokens that the cell accepts. Some may have been revoked after the backup.
	AccessTokens []AccessToken `json:"access_tokens,omitempty"`
	// LaterBackup is the backup whose revocations the cell has kept, or nil.
	LaterBackup *LaterBackup `json:"later_backup,omitempty"`
	// Authenticates is true if authentication is enabled in the backup, also as a dry run.
	Authenticates bool `json:"-"`
	// LongestHold is the longest session TTL plus lock delay in the cell's backup.
	LongestHold time.Duration `json:"-"`
	// DueJobs names the jobs whose current period has no successful run in the backup. They alert, and do not run again in this period.
	DueJobs []string `json:"due_jobs,omitempty"`
}

// FormerNode is a member of the cluster that a backup was taken from.
type FormerNode struct {
	Name    string `json:"name"`
	Learner bool   `json:"learner"`
}

// OtherCells returns the sorted names of the other cells that a backup of `default` lists. The backup does not contain their data.
func (b *Backup) OtherCells() []string { return cellNames(b.machine.Directory()) }

func cellNames(d *machine.Directory) (names []string) {
	for _, c := range d.Cells {
		if !c.Ended {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Export applies the credentials, blocks and settings of cfg to a backup, records the jobs' runs of unknown outcome, and writes the
// result as the file that a new cell begins with. It ignores the other fields of cfg.
func (b *Backup) Export(cfg RestoreConfig, out io.Writer) (RestoredCell, error) {
	return b.export(cfg, cfg.stateChanges(), out)
}

// export applies r, and the revocations of the later backup that cfg finds.
func (b *Backup) export(cfg RestoreConfig, r machine.Renewal, out io.Writer) (RestoredCell, error) {
	m := b.machine
	var later *LaterBackup
	r.Withdrawn, later = cfg.withdrawnSince(b)
	if err := m.Amend(r); err != nil {
		return RestoredCell{}, fmt.Errorf("cannot apply the restore options to the backup of cell %s: %w", b.Cell, err)
	}
	dueJobs, err := recordUnknownRuns(m, time.UnixMilli(r.Millis))
	if err != nil {
		return RestoredCell{}, err
	}
	c := RestoredCell{Name: b.Cell, Authenticates: m.PermissionTable().Mode().Enabled(), LongestHold: b.LongestHold, DueJobs: dueJobs}
	c.LaterBackup = later
	if r.Administrator == nil {
		c.AccessTokens = validAccessTokens(m)
	}
	info := b.BackupInfo
	info.Level, info.Revision, info.Token = int(m.Level()), m.Store().Revision(), uint64(m.LastToken())
	return c, writeBackup(m, info, out)
}

// cellRestore restores the other cells of a cluster. It stores each backup as an upload of the restored node, which then starts
// the cell as it does for conch cells create --from.
type cellRestore struct {
	cfg          RestoreConfig
	oldDirectory *machine.Directory // from the backup of `default`
	saved        []machine.SavedCell
	cells        []RestoredCell // in the order of saved
}

// restoreCells stores the backups that next returns, and adds their cells to the directory in m, the new state of the default
// cell.
func (r *cellRestore) restoreCells(m *machine.Machine, node machine.Node, next func() (*Backup, error)) error {
	for {
		b, err := next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		err = r.storeUpload(b, m.WallMillis())
		b.Close()
		if err != nil {
			return err
		}
	}
	if len(r.saved) == 0 {
		return nil
	}
	rows, err := m.RestoreCells(node, r.saved)
	for i, row := range rows {
		r.cells[i].On, r.cells[i].Token = row.On, row.Above
	}
	return err
}

// storeUpload writes the backup of one cell into the data directory. millis is the wall time of the restore.
func (r *cellRestore) storeUpload(b *Backup, millis int64) error {
	row := r.oldDirectory.Named(b.Cell)
	if row == nil || r.hasCell(b.Cell) {
		return fmt.Errorf(
			"the backup contains cell %.80q twice, or that cell is missing from the list of cells stored in cell %s: use another backup",
			b.Cell, machine.DefaultCell)
	}
	amendments := machine.Renewal{Millis: millis, Blocked: r.cfg.Blocked}
	if r.cfg.Administrator != nil {
		// The administrator of the default cell has no permissions in other cells. This random credential has no known secret,
		// and conch cells admin replaces it.
		amendments.Administrator = &rbac.Credential{ID: r.cfg.Administrator.ID(), Identity: rbac.Administrator}
		_, _ = crand.Read(amendments.Administrator.Hash[:]) // it cannot fail
	}
	id := newUploadID()
	var cell RestoredCell
	err := writeUpload(disk.OS{}, filepath.Join(r.cfg.DataDir, uploadsDir), id, func(out io.Writer) (err error) {
		cell, err = b.export(r.cfg, amendments, out)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot restore cell %s: %w", b.Cell, err)
	}
	m := b.machine
	r.cells = append(r.cells, cell)
	r.saved = append(r.saved, machine.SavedCell{
		Row: row, Backup: id, Level: m.Level(), Settings: m.Store().Settings(), Above: max(r.cfg.Above, m.MinCounterAfterRestore(millis)),
		Adopt: r.cfg.Administrator == nil && row.Adoptions > m.LastAdoption(),
	})
	return nil
}

func (r *cellRestore) hasCell(name string) bool {
	return slices.ContainsFunc(r.cells, func(c RestoredCell) bool { return c.Name == name })
}

// addToResult adds the cells and the former nodes to the result of a restore.
func (r *cellRestore) addToResult(result *Restored) {
	result.RestoredCells = r.cells
	if omitted := slices.DeleteFunc(cellNames(r.oldDirectory), r.hasCell); len(omitted) > 0 {
		result.OmittedCells = omitted
	}
	if len(r.cells) == 0 {
		return
	}
	voter := map[string]bool{} // a node and its replacement have the same name
	for _, n := range r.oldDirectory.Nodes {
		voter[n.Name] = voter[n.Name] || n.Voter
	}
	for _, name := range slices.Sorted(maps.Keys(voter)) {
		result.FormerNodes = append(result.FormerNodes, FormerNode{Name: name, Learner: !voter[name]})
	}
}

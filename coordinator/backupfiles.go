package coordinator

import (
	"io"

	"github.com/conch-lock/conch/coordinator/internal/backup"
)

// This file exports the operations on backup files and on the data directories of stopped nodes.

type (
	// BackupInfo describes a backup. It is stored in the header of the file.
	BackupInfo = backup.BackupInfo
	// Backup is a verified backup in memory.
	Backup = backup.Backup
	// RestoreConfig describes the node that a backup is restored to.
	RestoreConfig = backup.RestoreConfig
	// Restored describes the initial state of a restored or recovered cell.
	Restored = backup.Restored
	// RestoredCell describes a restored cell other than the default cell.
	RestoredCell = backup.RestoredCell
	// AccessToken identifies an access token, without its secret.
	AccessToken = backup.AccessToken
	// BackupAccess is the access control of a backup.
	BackupAccess = backup.Access
	// LaterBackup describes the backup whose revocations a restored cell has kept.
	LaterBackup = backup.LaterBackup
	// FormerNode is a member of the cluster that a backup was taken from.
	FormerNode = backup.FormerNode
	// Survivor is the state of a stopped node whose cell has lost its quorum.
	Survivor = backup.Survivor
	// HostedCell is a cell with the nodes that it is assigned to.
	HostedCell = backup.HostedCell
)

// PreRecoveryDir is the subdirectory of a data directory that preserves the data from before a recovery.
const PreRecoveryDir = backup.PreRecoveryDir

// PreRecoveryFile returns the path, within a data directory, of the backup that an in-place recovery saves of a cell.
func PreRecoveryFile(cell string) string { return backup.PreRecoveryFile(cell) }

// DescribeBackup reads the header of a backup, and does not verify the rest. name is the file name for error messages.
func DescribeBackup(name string, in io.Reader) (BackupInfo, error) {
	return backup.DescribeBackup(name, in)
}

// CheckBackup verifies the checksums of a backup, and returns the size of the file. [ReadBackup] also verifies the state.
func CheckBackup(name string, in io.Reader) (info BackupInfo, size int64, err error) {
	return backup.CheckBackup(name, in)
}

// ReadBackup loads a backup into memory and verifies it. name is the file name for error messages.
func ReadBackup(name string, in io.Reader) (*Backup, error) { return backup.ReadBackup(name, in) }

// BackupStopped writes a backup from the data directory of a stopped node of the named cluster, without changing the directory.
// The backup lacks the writes that the other nodes have committed since this node stopped.
func BackupStopped(dir, cluster string, out io.Writer) error {
	return BackupStoppedCell(dir, cluster, DefaultCell, out)
}

// BackupStoppedCell is [BackupStopped] for any cell that the node hosts.
func BackupStoppedCell(dir, cluster, name string, out io.Writer) error {
	_, err := BackupStoppedAndList(dir, cluster, name, out)
	return err
}

// BackupStoppedAndList is [BackupStoppedCell], and also returns the names of the other cells that the backup lists.
func BackupStoppedAndList(dir, cluster, name string, out io.Writer) (others []string, err error) {
	return backup.BackupStoppedAndList(dir, cluster, name, out)
}

// Administrators reads the data directory of a stopped node, and returns the identities that may change all permissions. A name
// that ends with a slash stands for all identities under that path.
func Administrators(dir string) ([]string, error) { return CellAdministrators(dir, DefaultCell) }

// CellAdministrators is [Administrators] for any cell that the node hosts.
func CellAdministrators(dir, cell string) ([]string, error) { return backup.Administrators(dir, cell) }

// ReadSurvivor reads the data directory of cfg for a recovery of the default cell. The node's name comes from the directory, and so
// does its address unless cfg has one. An empty Cluster means the default cluster name.
func ReadSurvivor(cfg RestoreConfig) (*Survivor, error) { return backup.ReadSurvivor(cfg) }

// ReadCellSurvivor is [ReadSurvivor] for any cell that the node hosts. Recovering such a cell changes no other cell, and does not
// need a quorum of the default cell.
func ReadCellSurvivor(cfg RestoreConfig, cell string) (*Survivor, error) {
	return backup.ReadCellSurvivor(cfg, cell)
}

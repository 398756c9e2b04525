package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/sessions"
)

// BackupInfo describes a backup. It is stored in the header of the file, as a line of JSON.
type BackupInfo struct {
	Cluster string `json:"cluster"`
	Cell    string `json:"cell"`
	// Node is the node that the backup was read from.
	Node string `json:"node"`
	// Stale is true if no leader confirmed that the node's state was up to date.
	Stale    bool      `json:"stale"`
	Time     time.Time `json:"time"`
	Level    int       `json:"level"`
	Revision uint64    `json:"revision"`
	// Token is the highest fencing token that had been granted.
	Token uint64 `json:"token"`
	// Term and Index identify the last Raft entry that the state includes. Among several stopped nodes, the node with the
	// highest term, and then the highest index, has the newest state.
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Describe returns the header for a backup of m that starts now.
func Describe(m *machine.Machine, cluster, cell, node string) BackupInfo {
	index, term := m.Applied()
	return BackupInfo{
		Cluster: cluster, Cell: cell, Node: node, Time: time.Now().UTC().Truncate(time.Millisecond),
		Level: int(m.Level()), Revision: m.Store().Revision(), Token: uint64(m.LastToken()), Term: term, Index: index,
	}
}

// newBackupWriter writes the header of a backup file, and returns the writer for the state.
func newBackupWriter(out io.Writer, info BackupInfo, l lineage.Lineage) (*snapshot.BackupWriter, error) {
	about, err := json.Marshal(struct {
		BackupInfo
		lineage.Lineage
	}{info, l})
	if err != nil {
		return nil, err
	}
	return snapshot.NewBackupWriter(out, snapshot.Meta{
		Index: info.Index, Term: info.Term, Conf: about, Cluster: datadir.ClusterID(info.Cluster), Group: uint64(datadir.DefaultGroup),
	})
}

// Backup is a backup that has been loaded into memory and verified.
type Backup struct {
	BackupInfo
	// StateBytes is the size of the state, as counted against the storage quota.
	StateBytes int64 `json:"state_bytes"`
	Keys       int   `json:"keys"`
	Sessions   int   `json:"sessions"`
	Locks      int   `json:"locks"`     // number of held locks
	Waiters    int   `json:"waiters"`   // number of queued lock requests
	Elections  int   `json:"elections"` // number of elections with a leader
	// LongestHold is the longest time for which any lock stays unavailable after its holder fails: the session's TTL plus the
	// lock delay.
	LongestHold time.Duration `json:"-"`

	machine *machine.Machine
}

// Close frees the memory of the backup.
func (b *Backup) Close() { b.machine.Close() }

// Summary returns the fields of the backup without its state, so that they can be kept after Close. Do not call methods on it.
func (b *Backup) Summary() *Backup {
	summary := *b
	summary.machine = nil
	return &summary
}

// Settings returns the storage quota and the history retention in the backup.
func (b *Backup) Settings() store.Settings { return b.machine.Store().Settings() }

// DescribeBackup reads the header of a backup, and does not verify the rest.
func DescribeBackup(name string, in io.Reader) (BackupInfo, error) {
	_, info, err := openBackup(name, in)
	return info, err
}

func openBackup(name string, in io.Reader) (r *snapshot.Reader, info BackupInfo, err error) {
	r, err = snapshot.OpenBackup(name, in)
	if err != nil {
		return nil, info, err
	}
	if err := json.Unmarshal(r.Meta().Conf, &info); err != nil {
		return nil, info, fmt.Errorf("backup %s: cannot read its metadata: %w", name, err)
	}
	return r, info, nil
}

// CheckBackup verifies the checksums of a backup, and returns the size of the file. [ReadBackup] also verifies the state.
func CheckBackup(name string, in io.Reader) (info BackupInfo, size int64, err error) {
	r, info, err := openBackup(name, in)
	if err != nil {
		return info, 0, err
	}
	_, err = io.Copy(io.Discard, r)
	return info, r.Size(), err
}

// ReadBackup loads a backup and verifies its checksums and its state. name is the file name for error messages.
func ReadBackup(name string, in io.Reader) (*Backup, error) {
	r, info, err := openBackup(name, in)
	if err != nil {
		return nil, err
	}
	b := &Backup{BackupInfo: info, machine: machine.New(defaultLimits())}
	err = b.loadState(r)
	if err == nil {
		return b, nil
	}
	b.machine.Close()
	if corrupt := (*snapshot.CorruptError)(nil); errors.As(err, &corrupt) {
		return nil, corrupt // the error already names the file
	}
	return nil, fmt.Errorf("backup %s: %w", name, err)
}

func (b *Backup) loadState(r *snapshot.Reader) error {
	m := b.machine
	if err := m.Restore(r, r.Meta().Index, r.Meta().Term); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // the file's checksum is verified at its end
		return err
	}
	if m.Store().Revision() != b.Revision || uint64(m.LastToken()) != b.Token {
		return fmt.Errorf(
			"the backup is corrupt: its header says revision %d and fencing token %d, but its data has revision %d and token %d",
			b.Revision, b.Token, m.Store().Revision(), m.LastToken())
	}
	if err := m.Check(); err != nil {
		return fmt.Errorf("the data in the file is inconsistent: %w", err)
	}
	b.computeStats()
	return nil
}

// computeStats sets the sizes and counts of b from its state.
func (b *Backup) computeStats() {
	m := b.machine
	b.StateBytes, b.Keys, b.Sessions = m.Store().Bytes(), int(m.Store().Len(store.Keys)), m.Sessions().Len()
	b.Locks, b.Waiters, b.Elections = m.Locks().LockedCount(), m.Locks().WaitingCount(), m.Elections().LedCount()
	var longest sessions.Duration
	for _, s := range m.SessionsAfter(0, b.Sessions) {
		longest = max(longest, s.TTL)
		m.Locks().Claims(s.ID, func(c *locks.Claim) { longest = max(longest, s.TTL+c.Delay) })
		m.Elections().ForEachCandidacy(s.ID, func(c *elections.Candidate) { longest = max(longest, s.TTL+c.Delay) })
	}
	b.LongestHold = time.Duration(longest) * time.Microsecond
}

// defaultLimits are the limits of a state machine that is loaded without a running node.
func defaultLimits() (limits machine.Limits) {
	limits.Store.QuotaBytes = datadir.DefaultQuota
	return limits
}

package report

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/coordinator"
)

// Saved says that a backup was saved.
func (p *Printer) Saved(b backup.Backup) error {
	if p.JSON {
		return p.Object(b)
	}
	name := b.File
	if name == "" {
		name = "a backup"
	}
	return p.Line("saved %s: revision %d, %s", Text(name), b.Revision, Bytes(uint64(b.Bytes)))
}

// Backup shows what a backup has.
func (p *Printer) Backup(b *coordinator.Backup) error {
	if p.JSON {
		return p.Object(b)
	}
	t := p.page()
	t.line("the backup is complete and valid")
	from := b.Node
	if b.Stale {
		from += ", without a leader: the latest writes may be missing"
	}
	t.facts([][]string{
		{"time", b.Time.In(p.Zone).Format(time.RFC3339)},
		{"cluster", b.Cluster + ", cell " + b.Cell},
		{"node", from},
		{"log", fmt.Sprintf("term %d, index %d", b.Term, b.Index)},
		{"revision", strconv.FormatUint(b.Revision, 10)},
		{"token", strconv.FormatUint(b.Token, 10)},
		{"data", Bytes(uint64(b.StateBytes))},
		{"keys", some(b.Keys)},
		{"sessions", some(b.Sessions)},
		{"locks", some(b.Locks)},
		{"waiters", some(b.Waiters)},
		{"elections", some(b.Elections)},
	})
	return t.write()
}

// shownTokens is how many access tokens are named after a restore.
const shownTokens = 20

// Restored says what was restored, and what to do next.
func (p *Printer) Restored(r coordinator.Restored, b *coordinator.Backup, cfg coordinator.RestoreConfig) error {
	if p.JSON {
		return p.Object(struct {
			coordinator.Restored
			DataDir           string    `json:"data_dir"`
			Peer              string    `json:"peer"`
			BackupTime        time.Time `json:"backup_time"`
			LongestHoldMillis int64     `json:"longest_hold_ms"`
		}{r, cfg.DataDir, cfg.Peer, b.Time, b.LongestHold.Milliseconds()})
	}
	cluster := ""
	if r.Cluster != "conch" {
		cluster = " --cluster " + r.Cluster
	}
	hold := ""
	if b.LongestHold > 0 {
		hold = " (in the backup, at most " + Duration(b.LongestHold) + ")"
	}
	lines := []string{
		"restored " + Text(cfg.DataDir) + " from the backup of " + b.Time.In(p.Zone).Format(time.RFC3339) + " with " + Count(r.Keys, "key"),
		"new tokens are above " + strconv.FormatUint(r.Token, 10),
		"",
		"Next:",
		"1. Stop all nodes of the old cluster.",
		"2. This node does not know the locks acquired after the backup. Wait for the TTL plus the lock delay of",
		"   their holders" + hold + ".",
		"3. Start this node: conch serve --name " + r.Name + cluster + " --data-dir " + Text(cfg.DataDir) + " --listen-peer " + cfg.Peer + " …",
		"4. Start the other nodes with empty data directories and --join, and add each: conch members add NAME HOST:PORT",
		"   Do not restore the backup on them: each restore creates a separate cluster, which would grant the same locks.",
	}
	next := 5
	if r.Judges {
		lines = append(lines, fmt.Sprintf("%d. Identities that were blocked after the backup, such as those of client certificates, are accepted again.", next),
			"   Block them with conch auth identity block NAME, or restore with --block NAME to reject them from the start.")
		next++
	}
	if list := r.AccessTokens; len(list) > 0 {
		lines = append(lines, fmt.Sprintf("%d. These access tokens are valid. Revoke any that you had revoked after the backup:", next))
		for _, t := range list[:min(len(list), shownTokens)] {
			lines = append(lines, "   conch auth credential revoke "+t.ID+"   # "+Text(t.Identity))
		}
		if more := len(list) - shownTokens; more > 0 {
			lines = append(lines, fmt.Sprintf("   and %d more: conch auth credential ls", more))
		}
	}
	return p.Line("%s", strings.Join(lines, "\n"))
}

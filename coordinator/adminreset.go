package coordinator

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// ResetAdministrator is [ResetCellAdministrator] for the cell `default`.
func ResetAdministrator(dir, id string, hash [32]byte) error {
	return ResetCellAdministrator(dir, DefaultCell, id, hash)
}

// ResetCellAdministrator writes the ID and the hash of an access token to the data directory of a stopped node that hosts the
// cell. After the node's next start, the cell accepts this token for the identity admin, with all permissions, and rejects the
// earlier tokens of admin.
func ResetCellAdministrator(dir, cell, id string, hash [32]byte) error {
	_, lock, err := raftnode.LockStopped(disk.OS{}, dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if cell != DefaultCell {
		if _, err := raftnode.FindIncarnation(dir, cell); err != nil {
			return fmt.Errorf("%w, or run conch cells admin", err)
		}
	}
	return datadir.WriteReset(disk.OS{}, dir, cell, id, hash)
}

// resetRetryInterval is the pause between attempts to commit a reset of the administrator.
const resetRetryInterval = time.Second

// resetAdministrator commits the reset that [ResetCellAdministrator] left in the data directory, if any. It then removes the
// reset file, so that the reset happens only once.
func (s *cellServer) resetAdministrator(ctx context.Context) {
	c, err := datadir.ReadReset(s.cfg.FS, s.cfg.DataDir, s.name)
	if err != nil {
		s.log.Error().Err(err).Msg("failed to reset the administrator: run conch auth reset again")
		return
	}
	for c != nil && !s.loop.ProposeAndWait(ctx, &machine.ResetRights{ID: c.ID, Hash: c.Hash}) {
		select {
		case <-time.After(resetRetryInterval):
		case <-ctx.Done():
			return
		}
	}
	if c == nil {
		return
	}
	if err := datadir.RemoveReset(s.cfg.FS, s.cfg.DataDir, s.name); err != nil {
		s.log.Error().Err(err).Str("file", datadir.ResetFile).
			Msg("failed to remove the reset file: remove it, or the reset is repeated at the next start")
	}
	s.log.Warn().Str("credential", c.ID).
		Msg("authentication was reset: the identity admin has a new access token, and its earlier tokens are revoked")
}

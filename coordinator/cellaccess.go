package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// While authentication is disabled in `default`, every client may manage cells. That must not open the cells that enforce
// authentication, so a request to take over, read or delete such a cell is authorized here, in every mode of `default`.
//
// Moves and membership changes are not covered: they give data only to nodes, which the peer port authenticates.

// authModeSyncInterval is how often the leader of a cell compares its authentication mode with the directory.
const authModeSyncInterval = time.Second

// authorizePlatform rejects a request to the default cell that would expose the data of another cell on this node. c is the
// caller as parsed by the default cell. Any goroutine may call it.
func (cs *cellRegistry) authorizePlatform(c *authn.Caller, cell string, needs ...rbac.Need) *api.Error {
	if s := cs.lookup(cell); s != nil && !s.auth.Table().Mode().Enforced() {
		return nil
	}
	return cs.requireCredential(c, cell, "has authentication enabled", needs)
}

// AuthorizeCell implements [service.Platform]. The cell may run on other nodes, so its authentication mode is taken from the
// reports of its replicas.
func (cs *cellRegistry) AuthorizeCell(who service.Caller, cell *api.CellInfo, needs []rbac.Need) *api.Error {
	c, _ := who.(*authn.Caller)
	enforces := func(r *api.CellReplica) bool { return rbac.Mode(r.GetRights()).Enforced() }
	switch {
	case slices.ContainsFunc(cell.GetReplicas(), enforces):
		return cs.requireCredential(c, cell.GetName(), "has authentication enabled", needs)
	case cell.GetLeader() != "":
		return nil
	}
	// The replicas that responded, if any, may be out of date.
	if row := cs.defaultCell.directory().Find(cell.GetNumber()); row != nil && row.AuthMode().Enforced() {
		return cs.requireCredential(c, cell.GetName(), "had authentication enabled when it last had a leader", needs)
	}
	return nil
}

// recordAuthModes keeps the directory up to date with the authentication modes of the cells that this node leads, until ctx ends.
func (cs *cellRegistry) recordAuthModes(ctx context.Context) {
	ticker := time.NewTicker(authModeSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if cs.defaultCell.loop.Group.Status().Leader == 0 {
			continue
		}
		for _, r := range cs.replicas() {
			row := cs.defaultCell.directory().Find(uint64(r.incarnation.Group))
			if r.runningReplica == nil || row == nil || row.Ended || !r.group.Status().Leading {
				continue
			}
			if mode := r.server.auth.Table().Mode(); mode != row.AuthMode() {
				cs.defaultCell.loop.ProposeAsync(&machine.NoteAuthMode{Number: row.Number, Mode: mode})
			}
		}
	}
}

// requireCredential accepts a caller that has the permissions in `default` or in the cell itself, or that controls the
// node. A loopback connection proves nothing here, because a local proxy would give it to every client.
func (cs *cellRegistry) requireCredential(c *authn.Caller, cell, why string, needs []rbac.Need) *api.Error {
	if c != nil && (c.ControlsNode() || cs.defaultCell.auth.ProvesPermissions(c, needs)) {
		return nil
	}
	// A JWT was verified with the issuers of the default cell, so the JWT proves nothing in another cell.
	if s := cs.lookup(cell); c != nil && s != nil && !c.HasJWT() && s.auth.ProvesPermissions(c, needs) {
		return nil
	}
	return apierror.New(api.Code_PERMISSION_DENIED,
		"cell %s %s, so this request needs an administrator of cell %s: pass that access token with --credential-file "+
			"(conch auth enable creates the first one), or run the command on a node's machine with CONCH_DATA_DIR set and without --endpoints",
		cell, why, DefaultCell)
}

package coordinator

import (
	"net/http"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// platformBackupIdentity is the identity under which a cell's audit log records a backup that the default cell has authorized.
// No client can have this identity.
const platformBackupIdentity = rbac.FrontendIdentityPrefix + "cluster-backup"

// serveBackup serves POST /snapshot. With the parameter `platform`, an administrator of snapshots in `default` may back up another
// cell without a credential of that cell. The audit logs of both cells record that.
func (cs *cellRegistry) serveBackup(w http.ResponseWriter, r *http.Request) {
	who, _ := CallerOf(r.Context())
	if !r.URL.Query().Has("platform") || who.Cell == "" || who.Cell == DefaultCell {
		cs.routeToCell(w, r)
		return
	}
	cell, e := cs.find(r.Context(), who.Cell)
	if e == nil {
		e = cell.checkHTTPGate(r)
	}
	if e != nil {
		httperror.WriteHTTP(w, e)
		return
	}
	platform, need := cs.defaultCell, rbac.ToAll(rbac.Snapshots, rbac.Admin)
	sender := platform.senderOf(r)
	if !platform.auth.Allows(sender, need) && cell.auth.Allows(cell.senderOf(r), rbac.ToAll(rbac.Snapshots, rbac.Read)) {
		cell.http.ServeHTTP(w, r) // the cell's own permissions suffice
		return
	}
	e = platform.checkBackupPermission(r, sender, need)
	if e == nil {
		e = cs.authorizePlatform(sender, who.Cell, need)
	}
	if e != nil {
		httperror.WriteHTTP(w, e)
		return
	}
	identity := platform.auth.Resolve(sender).Identity
	reader := backupClient{
		caller: authn.NewInternalCaller(platformBackupIdentity, rbac.All()), address: who.Address, authorizedBy: platform,
		reason:          platformBackupReason(identity),
		checkPermission: func() *api.Error { return platform.auth.CheckLocal(sender, need) },
	}
	begun, complete := cell.backups.serve(w, r, reader)
	if !begun {
		return
	}
	outcome := machine.Failed
	if complete {
		outcome = machine.Done
	}
	// The response does not wait for this audit entry, because no cell may depend on the default cell's quorum.
	cs.defaultCell.loop.Post(func() {
		o := &machine.RecordAudit{
			Action:  machine.ActionRead,
			Kind:    rbac.Cluster,
			Name:    "cell " + who.Cell,
			Reason:  "backup",
			Outcome: outcome,
		}
		cs.defaultCell.service.RecordAuditEvent(sender, who.Address, 0, o, func(bool, *api.Error) {})
	})
}

// platformBackupReason returns the reason for another cell's audit log, which names the identity that the default cell has
// authorized.
func platformBackupReason(identity string) string {
	reason := "cluster backup, authorized in cell " + DefaultCell + " for " + identity
	return strings.ToValidUTF8(reason[:min(len(reason), machine.MaxReason)], "")
}

package coordinator

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/backup"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

const (
	// maxConcurrentBackups is how many backups a node serves at once.
	maxConcurrentBackups = 2
	// maxBackupTime is how long a backup may take, so that a slow client cannot hold a backup slot forever.
	maxBackupTime = time.Hour
)

// BackupError is the HTTP trailer that reports why the node aborted a backup after the response had begun.
const BackupError = "Conch-Error"

// BackupCells is the header of an HTTP response with a backup of `default`, if the request has the parameter `cells`. It lists
// all cells of the cluster at the time of the backup, separated by commas.
const BackupCells = "Conch-Cells"

// BackupAwaitsConfirmation is the header of an HTTP response with a backup, if the request has the parameter `confirm`. The backup
// then counts as done only once the client has repeated the request with the parameter `stored`.
const BackupAwaitsConfirmation = "Conch-Awaits-Confirmation"

// backupHandler serves a cell's backups over HTTP, and records them in the audit log.
type backupHandler struct {
	server *cellServer
	source backup.Source
	slots  chan struct{} // one element for each backup in progress on this node
}

// backupClient is the client that receives a backup.
type backupClient struct {
	// caller, address and reason identify the client in the cell's audit log.
	caller  *authn.Caller
	address net.Addr
	reason  string
	// authorizedBy is the cell whose permissions authorize the backup.
	authorizedBy *cellServer
	// checkPermission returns an error once the client has lost its permission. It does not block.
	checkPermission func() *api.Error
}

// openSnapshot returns a stream of the cell's current state. Unless stale is set, it first has the leader confirm that this node
// is up to date.
func (h *backupHandler) openSnapshot(ctx context.Context, client backupClient, stale bool) (*backup.Stream, error) {
	if !stale && h.server.stale.Load() {
		return nil, apierror.Wrap(unconfirmedBackupError())
	}
	pinned := make(chan error, 1)
	var b *backup.Stream
	pin := func(e *api.Error) {
		if e != nil {
			pinned <- apierror.Wrap(e)
			return
		}
		if ctx.Err() != nil {
			return
		}
		if index, _ := h.server.cell.Applied(); index == 0 {
			pinned <- apierror.Wrap(apierror.New(api.Code_NO_LEADER,
				"this node has no data, because it has not joined a cluster yet: retry on another node"))
			return
		}
		m := h.server.cell.Machine()
		info := backup.Describe(m, h.server.cfg.Cluster, h.server.name, h.server.cfg.Name)
		info.Stale, info.Time = stale, time.UnixMilli(h.server.cell.WallMillis()).UTC()
		b = h.source.Open(ctx, h.server.loop.Group, m, info, client.checkPermission)
		pinned <- nil
	}
	h.server.loop.Post(func() {
		h.auditStart(client, stale, func(e *api.Error) {
			switch {
			case e != nil:
				pinned <- apierror.Wrap(e)
			case stale:
				pin(nil)
			default:
				h.server.loop.Post(func() { h.server.service.Read(pin) })
			}
		})
	})
	timeout := time.NewTimer(h.server.cfg.RequestTimeout)
	defer timeout.Stop()
	select {
	case err := <-pinned:
		if err != nil {
			return nil, err
		}
		return b, nil
	case <-h.server.loop.Group.Done():
		return nil, apierror.Wrap(apierror.Stopping())
	case <-timeout.C:
		return nil, apierror.Wrap(unconfirmedBackupError())
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func unconfirmedBackupError() *api.Error {
	return apierror.New(api.Code_NO_LEADER,
		"no leader confirmed in time that this node is up to date: retry, or use --stale for a backup that may lack the latest writes")
}

// auditStart records the start of a backup in the audit log, and then calls f. A stale backup does not wait for the audit entry,
// because there may be no leader; then only the node's own log records the backup.
func (h *backupHandler) auditStart(client backupClient, stale bool, f func(*api.Error)) {
	if e := client.checkPermission(); e != nil {
		f(e)
		return
	}
	o := &machine.RecordAudit{Action: machine.ActionRead, Kind: rbac.Snapshots, Reason: client.reason, Outcome: machine.Begun}
	h.server.service.RecordAuditEvent(client.caller, client.address, h.server.cell.Machine().PermissionTable().AuthRevision(), o,
		func(outdated bool, e *api.Error) {
			switch {
			case stale:
			case outdated:
				h.auditStart(client, stale, f)
			default:
				f(e)
			}
		})
	if stale {
		f(nil)
	}
}

// ServeHTTP serves POST /snapshot, whose response is a backup file that [ReadBackup] can read. GET is not allowed, because a web
// page of any site could send a GET request.
func (h *backupHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	who, _ := CallerOf(r.Context())
	h.serve(w, r, h.cellAuthorizedClient(h.server.senderOf(r), who.Address))
}

// cellAuthorizedClient returns a client whose backup is authorized by the cell's own permissions.
func (h *backupHandler) cellAuthorizedClient(login *authn.Caller, address net.Addr) backupClient {
	return backupClient{
		caller: login, address: address, authorizedBy: h.server,
		checkPermission: func() *api.Error {
			return h.server.auth.CheckLocal(login, rbac.ToAll(rbac.Snapshots, rbac.Read))
		},
	}
}

// serve sends a backup to a client that has been authorized, and reports how far the backup got. If the request confirms that an
// earlier backup is stored, no backup begins.
func (h *backupHandler) serve(w http.ResponseWriter, r *http.Request, client backupClient) (begun, complete bool) {
	query := r.URL.Query()
	if e := client.authorizedBy.admitHTTP(r, clientport.LongLived); e != nil {
		httperror.WriteHTTP(w, e)
		return false, false
	}
	if query.Has("stored") {
		h.auditDone(client)
		w.WriteHeader(http.StatusNoContent)
		return false, false
	}
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
	default:
		httperror.WriteHTTP(w, apierror.Overloaded("too many concurrent backups on this node (limit %d): retry later, or use another node",
			maxConcurrentBackups))
		return false, false
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the HTTP server's read timeout would otherwise end a long response
	ctx, cancel := context.WithTimeoutCause(r.Context(), maxBackupTime,
		fmt.Errorf("backup timed out after %v: read it faster, for example over a faster network or to a faster disk", maxBackupTime))
	defer cancel()
	b, err := h.openSnapshot(ctx, client, query.Has("stale"))
	if err != nil {
		httperror.WriteHTTPError(w, err)
		return false, false
	}
	began := time.Now()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Trailer", BackupError)
	if query.Has("cells") && h.server.name == DefaultCell {
		w.Header().Set(BackupCells, strings.Join(append([]string{DefaultCell}, b.OtherCells...), ","))
	}
	if query.Has("confirm") {
		w.Header().Set(BackupAwaitsConfirmation, "true")
	}
	size, err := b.WriteTo(w)
	if err != nil {
		w.Header().Set(BackupError, err.Error())
		h.server.log.Warn().Err(err).Str("client", r.RemoteAddr).Msg("backup failed")
		return true, false
	}
	h.server.log.Info().Str("client", r.RemoteAddr).Uint64("revision", b.Info.Revision).Int64("bytes", size).
		Dur("took", time.Since(began)).Msg("backup completed")
	if !query.Has("confirm") {
		h.auditDone(client)
	}
	return true, true
}

// auditDone records the end of a backup in the audit log, which tells every node of the cell the time of the last backup.
func (h *backupHandler) auditDone(client backupClient) {
	h.server.loop.Post(func() {
		o := &machine.RecordAudit{Action: machine.ActionRead, Kind: rbac.Snapshots, Reason: client.reason, Outcome: machine.Done}
		h.server.service.RecordAuditEvent(client.caller, client.address, 0, o, func(bool, *api.Error) {})
	})
}

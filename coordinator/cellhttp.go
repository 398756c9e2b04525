package coordinator

import (
	"context"
	"net/http"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// newCellServerWithHTTP returns the server of a cell with its web UI and its HTTP routes. The web UI's streams end with ctx.
func newCellServerWithHTTP(ctx context.Context, cfg cellConfig) *cellServer {
	s, mux := newCellServer(cfg), http.NewServeMux()
	s.page, s.http = newWebUI(ctx, s), mux
	s.page.Register(mux)
	mux.Handle("POST /page/account", authn.NewSSOProxy(s.auth))
	mux.Handle("POST /snapshot", s.requirePermission(rbac.Snapshots, rbac.Read, s.backups))
	return s
}

// checkHTTPGate returns an error if the cell shuts out the sender of an HTTP request.
func (s *cellServer) checkHTTPGate(r *http.Request) *api.Error {
	if !s.auth.GateClosed() {
		return nil // the routes parse the credential only if they need it
	}
	return s.auth.CheckGate(s.senderOf(r))
}

// requirePermission passes a request to h only if the sender has the permission v on all resources of kind k.
func (s *cellServer) requirePermission(k rbac.Kind, v rbac.Verbs, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if e := s.checkBackupPermission(r, s.senderOf(r), rbac.ToAll(k, v)); e != nil {
			httperror.WriteHTTP(w, e)
			return
		}
		if s.senderOf(r).HasCredential() {
			_ = s.admitHTTP(r, clientport.ShortCall) // the request is served even if its connection gets no slot
		}
		h.ServeHTTP(w, r)
	})
}

// checkBackupPermission authorizes the download or upload of a backup. Only a stale backup, which must work without a leader, can be
// denied by a table that may be outdated.
func (s *cellServer) checkBackupPermission(r *http.Request, sender *authn.Caller, need rbac.Need) *api.Error {
	if r.URL.Query().Has("stale") {
		return s.auth.Check(r.Context(), sender, need)
	}
	return s.auth.CheckConfirmed(r.Context(), sender, need)
}

// admitHTTP gives the connection of an authorized HTTP request a slot.
func (s *cellServer) admitHTTP(r *http.Request, demand clientport.RequestKind) *api.Error {
	sender := s.senderOf(r)
	return s.admission.AdmitConn(sender, sender.Conn(), demand)
}

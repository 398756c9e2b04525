package coordinator

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/damage"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// nodeDamage is what a node knows about its own damage and that of the other nodes. All cells of the node share it.
type nodeDamage struct {
	own    *damage.Monitor
	others damage.Registry
}

// trackFiles creates the damage monitor. It must be called before the node opens its data directory.
func (s *Server) trackFiles() {
	s.damage.own = damage.NewMonitor(damage.Config{
		FS: s.cfg.FS, DataDir: s.cfg.DataDir, Log: s.log,
		CertificateError: s.cfg.CertificateError, CheckCertificates: s.cfg.CheckCertificates,
	})
	s.onOSFileSystem = s.cfg.FS == disk.FS(disk.OS{})
	s.cfg.FS = s.damage.own.FS()
}

// monitorDamage checks the node's files, and tells the other nodes what it finds, until ctx ends.
func (s *Server) monitorDamage(ctx context.Context) {
	s.damage.own.Run(ctx, func(findings []damage.Finding) {
		group, message := s.defaultCell.loop.Group, damage.Announcement(findings)
		for _, m := range group.Status().Members {
			if m.ID != s.defaultCell.self {
				s.transport.SendPayload(group.ID(), m.ID, message) // the next announcement replaces a lost one
			}
		}
		s.transport.Flush()
	})
}

// damageOf returns the damage of the node that hosts a member of this cell.
func (s *cellServer) damageOf(member raftnode.NodeID) []*api.NodeDamage {
	switch {
	case s.cfg.damage == nil:
		return nil
	case member == s.self:
		return damage.Messages(s.cfg.damage.own.Findings())
	}
	return s.cfg.damage.others.Of(member)
}

// receiveDamage stores a peer message if it announces damage, and reports whether it did.
func (s *cellServer) receiveDamage(from raftnode.NodeID, payload []byte) bool {
	if s.cfg.damage == nil || !damage.IsAnnouncement(payload) {
		return false
	}
	s.cfg.damage.others.Receive(from, payload)
	return true
}

// serveDamagedReadiness serves a readiness probe for a cell on a damaged node. The response has a line for each finding, after the
// result of check. If only the damage keeps the node from being ready, the response therefore begins with "damaged".
func (s *Server) serveDamagedReadiness(w http.ResponseWriter, r *http.Request, cell string, check func(context.Context) error) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	err, findings := check(ctx), s.damage.own.Findings()
	details := s.defaultCell.auth.Allows(s.defaultCell.senderOf(r), rbac.ToAll(rbac.Cluster, rbac.Observe))
	status, lines := http.StatusServiceUnavailable, []string(nil)
	switch {
	case err != nil && details:
		lines = append(lines, err.Error())
	case err != nil:
		lines = append(lines, "not ok")
	case !slices.ContainsFunc(findings, func(f damage.Finding) bool { return f.Affects(cell) }):
		status, lines = http.StatusOK, append(lines, "ok")
	}
	for _, f := range findings {
		line := "damaged: " + f.Kind
		if details {
			line += ": " + f.Text
		}
		lines = append(lines, line)
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = fmt.Fprintln(w, strings.Join(lines, "\n")) // a failure means that the client is gone
}

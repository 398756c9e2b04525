package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/internal/shellcmd"
)

const (
	// replicaPollInterval is the pause between two checks of a starting node's replicas.
	replicaPollInterval = 100 * time.Millisecond
	// electionWait is how long a starting node waits for cells that have enough voters, but no leader.
	electionWait = 5 * time.Second
	// replicaProbeWait is how long a readiness probe waits for the replicas before it fails.
	replicaProbeWait = 500 * time.Millisecond
)

// startupProgress tracks whether the node's replicas have caught up since the node started. After that, cells other than the
// default cell no longer affect the node's readiness, so a cell that fails later takes no node out of a load balancer.
type startupProgress struct {
	done    chan struct{}
	pending atomic.Pointer[string] // what the node is waiting for; nil before the first check
}

// awaitReplicas ends the startup when every cell that has a quorum has a voter on this node that has caught up. It does not wait for a
// replica that has failed or a cell that has lost quorum, because only an operator can repair those.
func (s *Server) awaitReplicas(ctx context.Context) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return
	}
	for progressed := time.Now(); ; {
		if report := s.health.CheckNow(ctx); report != nil {
			r := report.Replication(s.cfg.Name)
			if len(r.Pending) > 0 {
				progressed = time.Now()
				s.startup.pending.Store(new(r.Progress[0]))
			} else if len(r.Electing) > 0 && time.Since(progressed) < electionWait {
				s.startup.pending.Store(new("cell " + r.Electing[0] + " is electing a leader"))
			} else {
				s.logFrontendProblems(report)
				close(s.startup.done)
				return
			}
		}
		select {
		case <-time.After(replicaPollInterval):
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) logFrontendProblems(report *health.Report) {
	for _, frontend := range health.FrontendNames() {
		if cell := health.FrontendCell(s.cfg.FrontendCells, frontend); cell != "" && report.Cell(cell) == nil {
			s.log.Warn().Str("frontend", frontend).Str("cell", cell).
				Msg("a compatible API is configured for a cell that does not exist; clients of the API fail until the cell is created")
		}
	}
}

// checkNodeReady returns nil if the default cell is ready on this node, and the startup has ended.
func (s *Server) checkNodeReady(ctx context.Context) error {
	if err := s.CheckReady(ctx); err != nil {
		return err
	}
	select {
	case <-s.startup.done:
		return s.cells.checkGatesOpen() // again, because the other cells may have caught up only now
	case <-time.After(replicaProbeWait):
	case <-ctx.Done():
	}
	return errors.New("catching-up: " + *cmp.Or(s.startup.pending.Load(), new("checking the replicas of this node")))
}

// checkAdded returns an error with the command that adds this node, while the node waits for that because of [Config.Join].
func (s *Server) checkAdded() error {
	if !s.cfg.Join || s.host.Joined() || len(s.defaultCell.loop.Group.Status().Members) > 0 {
		return nil
	}
	address := s.cfg.AdvertisePeer
	host, port, _ := net.SplitHostPort(address)
	if tcp, ok := s.cfg.PeerListener.Addr().(*net.TCPAddr); ok && tcp.IP.IsUnspecified() && net.ParseIP(host).IsLoopback() {
		host, _, _ = net.SplitHostPort(s.cfg.AdvertiseClient) // the only address that says where other machines find this node
		address = net.JoinHostPort(host, port)
	}
	return fmt.Errorf("starting: this node waits to be added: on a member's machine, run %s; if it replaces a lost node of that name, run %s",
		shellcmd.Format("conch members add %s %s", s.cfg.Name, address),
		shellcmd.Format("conch members replace %s %s", s.cfg.Name, address))
}

// checkCellReady returns nil if this node serves a cell, and has caught up with the cell's leader. It does not need the default cell.
func (s *Server) checkCellReady(ctx context.Context, name string) error {
	if c := s.cells.lookup(name); c != nil {
		return cmp.Or(c.checkReady(ctx), c.checkGateOpen())
	}
	if s.defaultCell.directory().Named(name) == nil && s.cells.replicas()[name] == nil {
		return fmt.Errorf("this node knows no cell %.80q: see conch cells ls", name)
	}
	return fmt.Errorf("this node has no voting replica of cell %s: see conch cells ls", name)
}

// serveReadiness serves GET /readyz: for the node, or with the parameter cell or frontend for the clients of one cell.
func (s *Server) serveReadiness(w http.ResponseWriter, r *http.Request) {
	query, check := r.URL.Query(), s.checkNodeReady
	cell, frontend := cmp.Or(r.PathValue("cell"), query.Get("cell")), query.Get("frontend")
	switch {
	case query.Has("frontend") && !slices.Contains(health.FrontendNames(), frontend):
		http.Error(w, fmt.Sprintf("invalid frontend %.80q: it must be one of %s", frontend, strings.Join(health.FrontendNames(), ", ")),
			http.StatusBadRequest)
		return
	case cell != "" && frontend != "":
		http.Error(w, "give either a cell or a frontend, not both", http.StatusBadRequest)
		return
	case frontend != "":
		cell = health.FrontendCell(s.cfg.FrontendCells, frontend)
		check = func(context.Context) error {
			return fmt.Errorf("the %s API is disabled on this node: see --%[1]s-cell", frontend)
		}
	}
	if cell != "" {
		check = func(ctx context.Context) error { return s.checkCellReady(ctx, cell) }
	}
	if len(s.damage.own.Findings()) > 0 {
		s.serveDamagedReadiness(w, r, cmp.Or(cell, DefaultCell), check)
		return
	}
	s.probeHandler(check).ServeHTTP(w, r)
}

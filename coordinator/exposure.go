package coordinator

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/internal/health"
)

// Exposure says which clients a node serves in a cell that does not enforce authentication. A node that shuts out clients for this
// reason is not ready, and it refuses to stop enforcing authentication. Health checks are always served.
type Exposure int

const (
	// ExposureOpen serves every client.
	ExposureOpen Exposure = iota
	// ExposureOwnMachine serves only the Unix socket in the data directory, and clients on the node's own machine. It equals
	// ExposureOpen unless [Config.Reachable] is set.
	ExposureOwnMachine
	// ExposureSocket serves only the Unix socket in the data directory. The leader of a cell without an administrator enables
	// authentication.
	ExposureSocket
)

// effectiveExposure returns the exposure that the node applies. Another machine reaches a node on loopback only through a proxy that
// the operator has set up for that purpose.
func (c *Config) effectiveExposure() Exposure {
	if c.Exposure == ExposureOwnMachine && !c.Reachable {
		return ExposureOpen
	}
	return c.Exposure
}

// installGate gives the cell's authenticator the gate for the node's exposure, and returns the value for [service.Config.CheckGate].
func (s *cellServer) installGate() func(service.Caller) *api.Error {
	if s.cfg.exposure == ExposureOpen {
		return nil
	}
	s.auth.UseGate(authn.Gate{Reason: s.shutOutReason, AdmitsOwnMachine: s.cfg.exposure == ExposureOwnMachine})
	return func(c service.Caller) *api.Error {
		caller, _ := c.(*authn.Caller)
		return s.auth.CheckGate(caller)
	}
}

// shutOutReason says why the gate is closed. It blames the cell's settings only if the node knows them, and will not change them itself.
func (s *cellServer) shutOutReason() string {
	state := s.nodeState()
	if state.Healthy() && s.cfg.exposure == ExposureSocket && s.auth.Table().Open(s.auth.Now()) {
		state = peers.Starting // bootstrapAuth is about to enable authentication.
	}
	if !state.Healthy() {
		return fmt.Sprintf("node %s does not serve cell %s yet (%s): use another node, or wait until it is ready", s.cfg.Name, s.name, state)
	}
	return health.ShutOutReason(s.name, s.cfg.Name)
}

// gateError is the reason why a node that shuts out clients is not ready. Every client may read it.
type gateError string

func (e gateError) Error() string { return string(e) }

// checkGateOpen returns an error if the cell shuts out other machines on this node.
func (s *cellServer) checkGateOpen() error {
	if s.auth.GateClosed() {
		return gateError(s.shutOutReason())
	}
	return nil
}

// checkGatesOpen returns an error if any cell that this node serves shuts out other machines.
func (cs *cellRegistry) checkGatesOpen() error {
	closed := slices.DeleteFunc(cs.runningServers(), func(s *cellServer) bool {
		// A replica that is still replaying its log does not have the cell's permissions yet.
		return !s.auth.GateClosed() || (s != cs.defaultCell && !s.nodeState().Healthy()) || cs.lookup(s.name) == nil
	})
	if len(closed) == 0 {
		return nil
	}
	return slices.MinFunc(closed, func(a, b *cellServer) int { return strings.Compare(a.name, b.name) }).checkGateOpen()
}

// checkModeChange rejects a permission change after which this node would shut out other machines.
func (s *cellServer) checkModeChange(q *api.ChangeRightsRequest) *api.Error {
	for _, x := range q.GetChanges() {
		set, setsMode := x.GetItem().GetItem().(*api.RightsItem_Mode)
		if setsMode && set.Mode != api.RightsMode_RIGHTS_ON && s.cfg.exposure != ExposureOpen {
			return apierror.Invalid("node %s serves other machines only while authentication is enforced: "+
				"to disable authentication or to use dry-run mode, first restart every node with --insecure", s.cfg.Name)
		}
	}
	return nil
}

// authBootstrapInterval is the shortest time between two attempts to enable authentication.
const authBootstrapInterval = time.Second

// bootstrapAuth enables authentication if this node has [ExposureSocket], and leads a cell without an administrator. Nobody gets
// the administrator's access token, because the socket is the way in. It runs on the loop.
func (s *cellServer) bootstrapAuth() {
	if s.cfg.exposure != ExposureSocket || s.cell.Leader() != s.self || !s.nodeState().Healthy() || s.loop.Now() < s.nextAuthBootstrap {
		return
	}
	m := s.cell.Machine()
	if !m.PermissionTable().Open(int64(m.Now())) {
		return
	}
	s.nextAuthBootstrap = s.loop.Now() + authBootstrapInterval
	var random [accesstoken.Random]byte
	_, _ = rand.Read(random[:]) // rand.Read cannot fail
	token := accesstoken.New(random)
	op := &machine.ChangeRights{By: rbac.Administrator, IsLocal: true, Changes: []rbac.Change{
		{Item: &rbac.Credential{ID: token.ID(), Identity: rbac.Administrator, Hash: token.Hash()}},
		{Item: &rbac.Grant{To: rbac.Administrator, Role: "admin"}},
		{Item: &rbac.Settings{Mode: rbac.On}},
	}}
	if m.PermissionTable().Blocked(rbac.Administrator) {
		op.Changes = append(op.Changes, rbac.Change{Item: &rbac.Identity{Name: rbac.Administrator}})
	}
	// A repeated proposal has no effect, because its authorization is outdated once authentication is enforced.
	s.service.SubmitInternal(op, func(machine.Reply, error) {})
}

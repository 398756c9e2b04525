package coordinator

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/hostport"
)

// warnIfExposed logs a warning if other machines can reach the node while authentication is disabled, or are shut out for that reason.
func (s *Server) warnIfExposed() {
	if err := s.defaultCell.checkGateOpen(); err != nil && s.cfg.Exposure == ExposureOwnMachine {
		s.log.Warn().Msg(err.Error())
	}
	address := s.cfg.exposedAddress()
	if address == "" || s.defaultCell.auth.Table().Mode().Enabled() {
		return
	}
	s.log.Warn().Str("client", address).Bool("plain_text", !s.cfg.requiresClientTLS()).
		Msg("AUTHENTICATION IS DISABLED: any client that reaches this port can acquire and break any lock; run conch auth enable, or silence this warning with --insecure")
}

// warnIfZoneMissing logs a warning if the node has a leader zone, but no zone.
func (s *Server) warnIfZoneMissing() {
	if s.cfg.LeaderZone != "" && s.cfg.Zone == "" {
		s.log.Warn().Str("leader_zone", s.cfg.LeaderZone).Msg("this node has no zone, so it is never in the leader zone: set --zone")
	}
}

// logIfMembersDiffer notes that InitialCluster differs from the current members, because editing that list has no effect after the
// first start. The difference is normal after a restore or a membership change.
func (s *Server) logIfMembersDiffer() {
	names := func(list []string) string {
		slices.Sort(list)
		return strings.Join(slices.Compact(list), ", ") // a node and its replacement have the same name
	}
	listed := s.cfg.initialNames()
	var members []string
	for _, m := range s.defaultCell.loop.Group.Status().Members {
		members = append(members, m.Name)
	}
	if names(listed) != names(members) && !s.cfg.Join {
		s.log.Info().Str("initial_cluster", names(listed)).Str("members", names(members)).
			Msg("--initial-cluster differs from the current members; it only matters at bootstrap")
	}
}

// resolveTimeout is how long the check of the peer address waits for a host name to resolve.
const resolveTimeout = 2 * time.Second

// warnLoopbackPeer warns if the peer port listens on loopback while the other nodes connect to another address. It does not stop
// the node, because a proxy may forward that address.
func (s *Server) warnLoopbackPeer(ctx context.Context) {
	tcp, ok := s.cfg.PeerListener.Addr().(*net.TCPAddr)
	if !ok || !tcp.IP.IsLoopback() || s.cfg.DialPeer != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	var stored string
	if members := s.defaultCell.loop.Group.Status().Members; len(members) > 1 {
		for _, m := range members {
			if m.ID == s.defaultCell.self {
				stored = m.Address
			}
		}
	}
	if address := hostport.UnreachableAddress(ctx, tcp.AddrPort(), s.cfg.AdvertisePeer, stored); address != "" {
		s.log.Warn().Stringer("listen_peer", tcp).Str("member_address", address).
			Msg("other nodes cannot reach this node: it listens for peers on loopback, but its member address is different; " +
				"set --listen-peer to the member address, unless a proxy forwards that address")
	}
}

package host

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"maps"
	"net"
	"os"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/frontend/consul"
	"github.com/conch-lock/conch/frontend/disabled"
	"github.com/conch-lock/conch/frontend/etcd"
	"github.com/conch-lock/conch/frontend/httpapi"
	"github.com/conch-lock/conch/frontend/redis"
	"github.com/conch-lock/conch/frontend/terraform"
	"github.com/conch-lock/conch/frontend/zookeeper"
)

// Node is a running node. *coordinator.Server implements it.
type Node interface {
	// ClientAddress returns the address at which clients reach the node.
	ClientAddress() string
	// Ready returns a channel that is closed once the node can serve lock requests.
	Ready() <-chan struct{}
	// CheckReady returns nil if the node has a leader and has caught up. Otherwise the error says what the node waits for.
	CheckReady(ctx context.Context) error
	// Leader returns the name of the Raft leader that this node knows, or "" if there is none.
	Leader() string
	// CheckAlive waits for one iteration of the node's event loop. An error means that the loop hangs.
	CheckAlive(ctx context.Context) error
	// Log returns the node's logger, and SetLogLevel changes its minimum level.
	Log() *zerolog.Logger
	SetLogLevel(level zerolog.Level)
	// Done returns a channel that is closed when the node has stopped. Err then returns the reason, or nil after Stop.
	Done() <-chan struct{}
	Err() error
	// Stop shuts the node down gracefully: it transfers the leadership, ends pending requests and closes the storage.
	Stop(ctx context.Context) error
	// Leave asks the cluster to remove the node permanently. It returns nil once the node has stopped because of the removal.
	Leave(ctx context.Context) error
	// Close stops the node immediately. Acknowledged writes are already on disk.
	Close() error
}

// Spec holds everything that is needed to start a node.
type Spec struct {
	config.Serve
	Client, Peer net.Listener // if these are nil, the node listens on the configured addresses
	TLS          TLS
	Insecure     bool // --insecure: other machines may reach the node without authentication
	// Exposure says whom a cell serves while it does not enforce authentication. Reachable is true if the client port listens
	// beyond loopback.
	Exposure  coordinator.Exposure
	Reachable bool
	Version   string
	Log       io.Writer
}

// TLS holds the certificates of a node's client and peer ports. A nil set means that the port has no TLS. Ports with the same
// certificate share one set, so that a certificate that peers would reject is not served to clients either.
type TLS struct {
	Client, Peer *certificates.Set
	ClusterKey   string            // the key that verifies the client port; empty without a cluster secret
	ProofKey     ed25519.PublicKey // the key with which clients prove the cluster secret; nil without a secret
}

// byPort returns the distinct certificate sets, keyed by the port name that the log shows.
func (t TLS) byPort() map[string]*certificates.Set {
	if t.Client == t.Peer && t.Peer != nil {
		return map[string]*certificates.Set{"client and peer": t.Peer}
	}
	sets := map[string]*certificates.Set{"client": t.Client, "peer": t.Peer}
	maps.DeleteFunc(sets, func(_ string, set *certificates.Set) bool { return set == nil })
	return sets
}

// firstProblem applies a check to each port's certificate files, and returns the first error.
func (t TLS) firstProblem(check func(*certificates.Set) error) error {
	for _, set := range []*certificates.Set{t.Peer, t.Client} {
		if set == nil {
			continue
		}
		if err := check(set); err != nil {
			return err
		}
	}
	return nil
}

// Start starts a node. After an error, no part of the node is running.
func Start(s Spec) (Node, error) {
	level, err := zerolog.ParseLevel(s.LogLevel)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", config.KeyLogLevel, err)
	}
	certificateCheck := &certificateCheck{spec: s}
	cfg := coordinator.Config{
		Name:             s.Name,
		Cluster:          s.Cluster,
		DataDir:          s.DataDir,
		Join:             s.Join,
		Rejoin:           s.Rejoin,
		BootstrapWithout: s.BootstrapWithout,
		AdvertisePeer:    s.AdvertisePeer,
		ListenMetrics:    s.ListenMetrics,
		AdminBySocket:    s.AdminBySocket,
		ListenClient:     s.ListenClient,
		ListenPeer:       s.ListenPeer,
		AdvertiseClient:  s.AdvertiseClient,
		Zone:             s.Zone,
		LeaderZone:       s.LeaderZone,
		AllowHosts:       s.AllowHosts,
		AllowOrigins:     s.AllowOrigins,
		ClientListener:   s.Client,
		PeerListener:     s.Peer,
		Settings: store.Settings{
			QuotaBytes:    int64(s.Settings.QuotaBytes),
			KeepMillis:    s.Settings.HistoryAge.Milliseconds(),
			KeepRevisions: s.Settings.HistoryRevisions,
		},
		Frontends:          frontendConstructors(s.Frontends),
		FrontendCells:      s.Frontends.String(),
		Insecure:           s.Insecure,
		Exposure:           s.Exposure,
		Reachable:          s.Reachable,
		CertificateError:   certificateCheck.problem,
		CheckCertificates:  func() error { return s.TLS.firstProblem((*certificates.Set).CheckFiles) },
		ClusterKey:         s.TLS.ClusterKey,
		ProofKey:           s.TLS.ProofKey,
		AcceptPlainClients: s.AcceptPlainClients,
		AcceptPlainPeers:   s.AcceptPlainPeers,
		DialPlainPeers:     s.DialPlainPeers,
		MaxLevel:           s.MaxLevel,
		CountersFromClock:  true,
		Version:            s.Version,
		Log:                s.Log,
		LogLevel:           level,
	}
	cfg.IssuerKeySources, err = findKubernetesAPI(os.LookupEnv, os.DirFS("/")).issuerKeySources(s.KubernetesIssuer)
	if err != nil {
		return nil, err
	}
	if s.TLS.Client != nil {
		cfg.ClientTLS, cfg.ClientCAs = s.TLS.Client.ServerConfig, s.TLS.Client.ClientCAs
	}
	if s.TLS.Peer != nil {
		cfg.PeerServerTLS, cfg.PeerClientTLS = s.TLS.Peer.PeerConfig, s.TLS.Peer.ClientConfig
	}
	for _, n := range s.InitialCluster {
		cfg.InitialCluster = append(cfg.InitialCluster, coordinator.Member{Name: n.Name, Peer: n.Peer})
	}
	server, err := coordinator.Start(cfg)
	if err != nil {
		return nil, err // returning the nil *Server would give a non-nil Node
	}
	certificateCheck.begin(server)
	return server, nil
}

// frontendConstructors returns the constructors of the REST, Terraform and compatible APIs. A disabled API gets a stub that
// tells clients so.
func frontendConstructors(d config.Frontends) []func(*coordinator.Local) coordinator.Frontend {
	list := []func(*coordinator.Local) coordinator.Frontend{httpapi.New, terraform.Frontend()}
	if d.Etcd != config.NoCell {
		list = append(list, etcd.Frontend(d.Etcd))
	} else {
		list = append(list, disabled.Etcd)
	}
	if config.FrontendEnabled(d.ZooKeeper) {
		list = append(list, zookeeper.NewFrontend(zookeeper.Config{Cell: d.ZooKeeper, MinSessionTimeout: d.ZooKeeperMinTimeout}))
	} else {
		list = append(list, disabled.ZooKeeper)
	}
	if config.FrontendEnabled(d.Redis) {
		list = append(list, redis.Frontend(d.Redis))
	} else {
		list = append(list, disabled.Redis)
	}
	if config.FrontendEnabled(d.Consul) {
		list = append(list, consul.NewFrontend(consul.Config{Cell: d.Consul, AllowNoTTL: !d.ConsulRequireTTL}))
	} else {
		list = append(list, disabled.Consul)
	}
	return list
}

func isReady(n Node) bool {
	select {
	case <-n.Ready():
		return true
	default:
		return false
	}
}

package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator"
)

func serveCommand() *cobra.Command {
	s := config.Serve{}
	cluster, file := "", ""
	c := &cobra.Command{
		Use: "serve", Short: "Run one node of a cluster",
		Long: `Serve runs one node until it gets SIGINT or SIGTERM: it then hands leadership over and
stops. It prints "ready CLIENT-ADDRESS" on standard output once it serves. Logs are on
standard error.

It runs on when its terminal or its output is closed, also without nohup. Certificates
are read again when their files change. SIGHUP has them read at once, and log-level from
the file of --config too.

A single node needs --data-dir alone. Each node of a larger cluster has its own --name,
and the same --initial-cluster as the others.

At the first start a cluster begins once all nodes of --initial-cluster run and have the
same list. Until then a node is not ready and says what it waits for, also at GET /readyz.
A node that has data goes on with the members that it knows, whatever the list says.

With --cert, --key and --cacert both ports use TLS. Nodes show their certificate to each
other. Clients need none, but can show one to identify themselves. The port between nodes can
have certificates of its own.

Settings come from flags, else from the environment, else from the TOML file of
--config, whose keys are the names of these flags.`,
		Example: `  conch serve --data-dir /var/lib/conch
  conch serve --name n1 --data-dir /var/lib/conch \
    --listen-client 10.0.0.1:7654 --listen-peer 10.0.0.1:7754 \
    --initial-cluster n1=10.0.0.1:7754,n2=10.0.0.2:7754,n3=10.0.0.3:7754
  conch serve --config /etc/conch.toml`,
		Args: exactly(),
	}
	f := c.Flags()
	f.StringVar(&s.Name, config.KeyName, "", "this node's `NAME`, one of --initial-cluster (default for a single node: n1)")
	f.StringVar(&s.Cluster, config.KeyCluster, "conch", "`NAME` of the cluster, the same on all nodes: those of another one are refused, and so is their data")
	f.StringVar(&s.DataDir, config.KeyDataDir, "", "folder `DIR` of this node's data, its alone")
	f.StringVar(&s.ListenClient, config.KeyListenClient, defaultEndpoint, "`HOST:PORT` to listen on for clients")
	f.StringVar(&s.ListenPeer, config.KeyListenPeer, "127.0.0.1:7754", "`HOST:PORT` to listen on for other nodes")
	f.StringVar(&s.ListenMetrics, config.KeyListenMetrics, "", "`HOST:PORT` to listen on for GET /metrics, /healthz and /readyz alone, without TLS and credentials")
	f.StringVar(&s.AdvertiseClient, config.KeyAdvertiseClient, "", "`HOST:PORT` at which clients reach this node (default: --listen-client)")
	f.StringVar(&s.AdvertisePeer, config.KeyAdvertisePeer, "", "`HOST:PORT` at which other nodes find this one (default: as in --initial-cluster)")
	f.StringSliceVar(&s.AllowHosts, config.KeyAllowHost, nil, allowHostUsage)
	f.StringSliceVar(&s.AllowOrigins, config.KeyAllowOrigin, nil, allowOriginUsage)
	doorFlags(f, &s.Doors)
	f.BoolVar(&s.AdminBySocket, config.KeyAdminSocket, false, "accept the first administrator only through the socket in --data-dir, or with a client certificate")
	f.StringVar(&cluster, config.KeyInitialCluster, "", "all nodes with their peer addresses, `NAME=HOST:PORT` with commas between (default: this node alone)")
	f.StringSliceVar(&s.FoundWithout, config.KeyFoundWithout, nil, "begin the cluster although this node of --initial-cluster, `NAME`, does not answer: only for one that is gone for good")
	f.BoolVar(&s.Join, config.KeyJoin, false, "begin no cluster, and wait until one adds this node: conch members add")
	f.BoolVar(&s.Rejoin, config.KeyRejoin, false, "with an empty directory, ask the cluster of --initial-cluster to add this node, or to let it replace itself")
	f.IntVar(&s.MaxLevel, config.KeyMaxLevel, 0, "keep the cell at level `N`, so that the version before can take over again (default: it rises once all nodes can)")
	settingsFlags(f, &s.Settings, "; counts when the cell begins, see conch settings")
	f.StringVar(&s.PeerCert, config.KeyPeerCert, "", "certificate `FILE` for the other nodes (default: --cert)")
	f.StringVar(&s.PeerKey, config.KeyPeerKey, "", "key `FILE` of --peer-cert")
	f.StringVar(&s.PeerCacert, config.KeyPeerCacert, "", "`FILE` of the authorities that the other nodes must be certified by (default: --cacert)")
	f.StringVar(&s.ClientCacert, config.KeyClientCacert, "", "`FILE` of the authorities whose certificates identify clients (default: --cacert)")
	f.StringVar(&s.LogLevel, config.KeyLogLevel, "info", "`LEVEL`: debug, info, warn or error")
	f.StringVar(&s.LogFormat, config.KeyLogFormat, "json", "`FORMAT` of logs: json or text")
	f.StringVar(&file, "config", "", "TOML `FILE` with the same names")
	c.RunE = action(func(ctx context.Context, a *App, _ []string) error {
		settings, err := fromFile(c, file)
		switch {
		case err != nil:
		case given(c, config.KeyInitialCluster): // also when it is empty, as a variable that is not set leaves it
			s.InitialCluster, err = config.ParseCluster(cluster)
			s = s.Listed()
		case s.Name != "" || !given(c, config.KeyName):
			s, err = s.Single()
		}
		if err == nil {
			err = s.Check()
		}
		if err == nil {
			err = checkSettings(c, s.Settings)
		}
		if least, most := coordinator.Levels(); err == nil && s.MaxLevel != 0 && (s.MaxLevel < least || s.MaxLevel > most) {
			err = &config.Error{Key: config.KeyMaxLevel, Value: strconv.Itoa(s.MaxLevel), Allowed: fmt.Sprintf("%d to %d are allowed", least, most)}
		}
		if err != nil {
			return withSource(err, c)
		}
		return a.serve(ctx, s, settings)
	})
	return c
}

// doorFlags adds the flags that let clients of other systems in.
func doorFlags(f *pflag.FlagSet, d *config.Doors) {
	f.StringVar(&d.Etcd, config.KeyEtcdCell, config.DefaultCell, "`CELL` that clients of etcd see on the client port, or none")
	f.StringVar(&d.ZooKeeper, config.KeyZooKeeperCell, config.NoCell, "`CELL` that clients of ZooKeeper see on the client port, or none")
	f.StringVar(&d.Redis, config.KeyRedisCell, config.NoCell, "`CELL` that lock libraries for Redis see on the client port, or none")
	f.StringVar(&d.Consul, config.KeyConsulCell, config.NoCell, "`CELL` that Consul's clients of locks and keys see on the client port, or none")
}

const allowOriginUsage = "`ORIGIN` of another site whose pages may call this server from a browser, like https://app.example; * allows all"

const allowHostUsage = "further host `NAME` of this server for pages in a browser; other programs may use any name"

// serve runs one node until a signal stops it.
func (a *App) serve(ctx context.Context, s config.Serve, settings *settingsFile) error {
	h := host.New(ctx, a.start)
	defer h.Close()
	survivePipes()
	secure, err := a.global.serverTLS(s, len(s.InitialCluster) > 1 || s.Join)
	if err != nil {
		return err
	}
	if err := h.FindManager(a.Getenv); err != nil {
		a.insist("%v", err)
	}
	if settings != nil {
		h.Reread = settings.read
	}
	h.Ready = a.announce
	log := a.logTo(s.LogFormat)
	a.Err = &lastWords{a.Err} // a node ends even when its output is not read
	if err := h.Serve(host.Spec{Serve: s, TLS: secure, Insecure: a.global.insecure, Version: version(), Log: log}); err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// logTo is where a node's log goes.
func (a *App) logTo(format string) io.Writer {
	out := report.Lines(a.Err)
	if format == "text" {
		return zerolog.ConsoleWriter{Out: out, NoColor: !a.ErrTerminal, TimeFormat: "15:04:05.000"}
	}
	return out
}

// announce says on standard output that clients can connect. Nodes run on when that is
// not read.
func (a *App) announce(endpoints []string) {
	_ = a.printer(&lastWords{a.Out}).Ready(endpoints)
}

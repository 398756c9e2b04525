package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/zookeeper/source"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// zooKeeperImport are the flags of conch import zookeeper.
type zooKeeperImport struct {
	from, path        string
	follow, dryRun    bool
	remove            bool
	cacert, cert, key string
	user, password    string
}

func importZooKeeper() *cobra.Command {
	i := zooKeeperImport{}
	c := &cobra.Command{
		Use: "zookeeper", Short: "Copy the nodes of a ZooKeeper",
		Long: `Zookeeper copies the nodes of a ZooKeeper with their data, ACLs, versions, times and sequence
numbers. They stay as they are there. Nodes that only Conch has stay too, unless --delete is given.

With --follow it then copies every change, until it is interrupted: it ends when all that was
written before has arrived, and says so. So stop the programs that write, interrupt it, and start
them with the address of Conch. If the ZooKeeper cannot be reached, it fails.

Ephemeral nodes are left out: the programs that own them create them again. Containers and nodes
with a TTL become persistent, as ZooKeeper does not tell them apart. Zxids begin anew. With
--dry-run nothing is written, and what does not fit is named.`,
		Example: "  conch import zookeeper --from 10.0.0.7:2181 --dry-run\n  conch import zookeeper --from 10.0.0.7:2181 --path /solr --follow",
		Args:    exactly(),
	}
	f := c.Flags()
	f.StringVar(&i.from, "from", "", "`HOST:PORT` of the ZooKeeper; several with commas")
	f.StringVar(&i.path, "path", znode.Root, "copy the node `PATH` alone, with all below and those above it")
	f.BoolVar(&i.follow, "follow", false, "go on with every change until interrupted")
	f.BoolVar(&i.remove, "delete", false, "also delete all other nodes that the ZooKeeper does not have; not ephemeral ones")
	f.BoolVar(&i.dryRun, "dry-run", false, "write nothing, and say what does not fit")
	f.StringVar(&i.cacert, "from-cacert", "", "`FILE` of the authorities that the ZooKeeper is certified by")
	f.StringVar(&i.cert, "from-cert", "", "certificate `FILE` to show to the ZooKeeper")
	f.StringVar(&i.key, "from-key", "", "key `FILE` of --from-cert")
	f.StringVar(&i.user, "from-user", "", "`NAME` to show with the scheme digest")
	f.StringVar(&i.password, "from-password-file", "", "`FILE` with the password of --from-user")
	c.RunE = action(func(ctx context.Context, a *App, _ []string) error {
		cfg, err := i.config(a.global.timeout)
		if err != nil {
			return err
		}
		from, err := source.Dial(ctx, cfg)
		if err != nil {
			return err
		}
		defer from.Close()
		c, err := a.connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		return i.run(ctx, a, from, c)
	})
	return c
}

// config checks the flags, and reads the files that they name.
func (i zooKeeperImport) config(patience time.Duration) (cfg source.Config, err error) {
	switch {
	case i.follow && i.dryRun:
		return cfg, usage("--follow and --dry-run: only one of them is allowed")
	case i.from == "":
		return cfg, usage("--from is missing: the HOST:PORT of the ZooKeeper")
	case strings.Contains(i.from, "/"):
		return cfg, usage("--from %q: it has addresses alone: name a node with --path", i.from)
	case !znode.Valid(i.path) || znode.InSystem(i.path):
		return cfg, usage("--path %q: a path such as /solr is needed, outside of %s", i.path, znode.System)
	case (i.user == "") != (i.password == ""):
		return cfg, usage("--from-user and --from-password-file: each needs the other")
	}
	cfg = source.Config{Addresses: strings.Split(i.from, ","), Patience: patience}
	if i.cacert != "" || i.cert != "" || i.key != "" {
		set, err := openCertificates(certificates.Files{
			Cert: certificates.File{Flag: "--from-cert", Path: i.cert}, Key: certificates.File{Flag: "--from-key", Path: i.key},
			Authorities: certificates.File{Flag: "--from-cacert", Path: i.cacert},
		})
		if err != nil {
			return cfg, err
		}
		cfg.TLS = set.Client()
	}
	if i.user != "" {
		password, err := config.ReadText(i.password)
		if err != nil {
			return cfg, fmt.Errorf("log in to the ZooKeeper as %s: %w", i.user, err)
		}
		cfg.Digest = i.user + ":" + strings.TrimRight(string(password), "\r\n")
	}
	return cfg, nil
}

// run copies the nodes, looks for those that only Conch has, and then copies the changes if that is wanted.
func (i zooKeeperImport) run(ctx context.Context, a *App, from *source.ZooKeeper, to *sdk.Client) error {
	last, stop := ctx, func() {}
	if i.follow {
		last, stop = untilStopped(ctx)
		told := context.AfterFunc(last, func() {
			a.say("interrupted: copying what was written to the ZooKeeper until now; interrupt again to stop at once")
		})
		defer told()
	}
	defer stop()
	shown := a.newProgress("nodes")
	c := &nodeCopier{to: to, top: i.path, dry: i.dryRun, copied: shown.add, noted: map[string]bool{}}
	mirror := from.Mirror(i.path, c)
	err := mirror.Copy(ctx, i.follow)
	shown.clear()
	if c.copied = func(int) {}; errors.Is(err, source.ErrNoUser) {
		return fmt.Errorf("copy the nodes of %s: %w: name a user with the permissions read and admin, with --from-user and --from-password-file", i.from, err)
	}
	if err != nil {
		return fmt.Errorf("copy the nodes of %s: %w", i.from, err)
	}
	stay, first, err := c.prune(ctx, i.path, mirror.Has, i.remove)
	if err != nil {
		return fmt.Errorf("look for nodes that %s does not have: %w", i.from, err)
	}
	if stay > 0 {
		a.say("%d nodes here are not in the ZooKeeper, such as %s, and stay; --delete deletes them", stay, report.Text(first))
	}
	if i.follow {
		if last.Err() == nil {
			a.say("copied %d nodes; every change follows until this is interrupted", c.Nodes)
		}
		if err := mirror.Follow(ctx, last); err != nil {
			return fmt.Errorf("not everything has arrived from %s: %w: leave the programs where they are, and run this again with --delete", i.from, err)
		}
		a.say("everything that was written to the ZooKeeper has arrived")
	}
	if n := len(c.ForeignACL); n > 0 {
		a.say("%d nodes, such as %s, have an ACL with another scheme than world and digest, which allows nothing here: change it in the ZooKeeper, and run this again",
			n, report.Text(c.ForeignACL[0]))
	}
	c.Ephemeral = mirror.Ephemeral()
	return a.results().NodesImported(c.NodeImport)
}

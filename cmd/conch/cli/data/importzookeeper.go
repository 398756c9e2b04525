package data

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/importer"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/frontend/zookeeper/source"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/sdk"
)

// zooKeeperImport holds the flags of conch import zookeeper.
type zooKeeperImport struct {
	from, path         string
	follow, dryRun     bool
	deleteExtra        bool
	cacert, cert, key  string
	user, passwordFile string
}

func importZooKeeper() *cobra.Command {
	i := zooKeeperImport{}
	c := &cobra.Command{
		Use: "zookeeper", Short: "Import znodes from ZooKeeper",
		Long: `Copies znodes with their data, ACLs, versions, timestamps and sequence numbers, without modifying
ZooKeeper. Znodes that exist only in Conch are kept, unless you pass --delete.

Ephemeral znodes are skipped, because their owners recreate them. Container and TTL znodes become
persistent, because ZooKeeper does not report their type. Zxids are not preserved.

With --follow, the import keeps copying changes. Stop the applications that write to ZooKeeper, and
then interrupt the import. Before it exits, it copies the remaining changes.`,
		Example: "  conch import zookeeper --from 10.0.0.7:2181 --dry-run\n  conch import zookeeper --from 10.0.0.7:2181 --path /solr --follow",
		Args:    app.ExactArgs(),
	}
	f := c.Flags()
	f.StringVar(&i.from, "from", "", "comma-separated `HOST:PORT` addresses of ZooKeeper")
	f.StringVar(&i.path, "path", znode.Root, "import only the subtree at `PATH`, and its ancestors")
	f.BoolVar(&i.follow, "follow", false, "keep copying changes until interrupted")
	f.BoolVar(&i.deleteExtra, "delete", false, "also delete all znodes that ZooKeeper does not have, except ephemeral znodes")
	f.BoolVar(&i.dryRun, "dry-run", false, "write nothing, and report znodes that exceed the size limits")
	app.DeclareVariables(f, "dry-run")
	f.StringVar(&i.cacert, "from-cacert", "", "CA certificate `FILE` for verifying ZooKeeper")
	f.StringVar(&i.cert, "from-cert", "", "client certificate `FILE` for ZooKeeper")
	f.StringVar(&i.key, "from-key", "", "private key `FILE` for --from-cert")
	f.StringVar(&i.user, "from-user", "", "user `NAME` for digest authentication")
	f.StringVar(&i.passwordFile, "from-password-file", "", "`FILE` that contains the password of --from-user")
	c.RunE = app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
		cfg, err := i.config(a.Global.Timeout)
		if err != nil {
			return err
		}
		from, err := source.Dial(ctx, cfg)
		if err != nil {
			return err
		}
		defer from.Close()
		c, err := a.Connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		return i.run(ctx, a, from, c)
	})
	return c
}

// config checks the flags, and reads the files that they name.
func (i zooKeeperImport) config(timeout time.Duration) (cfg source.Config, err error) {
	switch {
	case i.follow && i.dryRun:
		return cfg, app.UsageErrorf("--follow and --dry-run cannot be used together")
	case config.TrimQuotes(i.from) == "":
		return cfg, app.UsageErrorf("--from is required: the HOST:PORT of ZooKeeper")
	case strings.Contains(i.from, "/"):
		return cfg, app.UsageErrorf("--from must contain only addresses, got %q: use --path to select a subtree", i.from)
	case !znode.Valid(i.path) || znode.InSystem(i.path):
		return cfg, app.UsageErrorf("--path must be a path such as /solr, outside %s, got %q", znode.System, i.path)
	case (i.user == "") != (i.passwordFile == ""):
		return cfg, app.UsageErrorf("--from-user and --from-password-file must be used together")
	}
	cfg.RequestTimeout = timeout
	cfg.Addresses, err = config.SplitWords(i.from)
	if err != nil {
		return cfg, app.UsageErrorf("--from %q: %v", i.from, err)
	}
	if i.cacert != "" || i.cert != "" || i.key != "" {
		set, err := app.OpenCertificates(certificates.Files{
			Cert: certificates.File{Flag: "--from-cert", Path: i.cert}, Key: certificates.File{Flag: "--from-key", Path: i.key},
			RootCAs: certificates.File{Flag: "--from-cacert", Path: i.cacert},
		})
		if err != nil {
			return cfg, err
		}
		cfg.TLS = set.ClientConfig()
	}
	if i.user != "" {
		password, err := config.ReadSecret(i.passwordFile)
		if err != nil {
			return cfg, fmt.Errorf("cannot log in to ZooKeeper as %s: %w", i.user, err)
		}
		cfg.Digest = i.user + ":" + password
	}
	return cfg, nil
}

// run copies the znodes, and finds the znodes that exist only in Conch. With --follow, it then copies changes until interrupted.
func (i zooKeeperImport) run(ctx context.Context, a *app.App, from *source.ZooKeeper, to *sdk.Client) error {
	last, stop := ctx, func() {}
	if i.follow {
		last, stop = app.CancelOnInterrupt(ctx)
		told := context.AfterFunc(last, func() {
			a.Notify("interrupted: copying the remaining changes from ZooKeeper; interrupt again to stop immediately")
		})
		defer told()
	}
	defer stop()
	progressBar := app.NewProgress(a, "nodes")
	c := importer.NewZnodeCopier(to, i.path, i.dryRun, progressBar.Add)
	mirror := from.Mirror(i.path, c)
	err := mirror.Copy(ctx, i.follow)
	progressBar.Clear()
	c.OnCopied = func(int) {}
	if errors.Is(err, source.ErrNoUser) {
		return fmt.Errorf(
			"cannot copy znodes from %s: %w: set --from-user and --from-password-file to a user with the read and admin permissions",
			i.from, err)
	}
	if err != nil {
		return fmt.Errorf("cannot copy znodes from %s: %w", i.from, err)
	}
	kept, first, err := c.Prune(ctx, i.path, mirror.Has, i.deleteExtra)
	if err != nil {
		return fmt.Errorf("cannot look for znodes that exist in Conch but not in %s: %w", i.from, err)
	}
	if kept > 0 {
		a.Notify("kept %d znodes that are not in ZooKeeper, such as %s; use --delete to delete them", kept, report.Escape(first))
	}
	if i.follow {
		if last.Err() == nil {
			a.Notify("copied %d znodes; following changes until interrupted", c.Nodes)
		}
		if err := mirror.Follow(ctx, last); err != nil {
			return fmt.Errorf("import from %s incomplete: %w: do not switch the applications yet, and run the import again with --delete",
				i.from, err)
		}
		a.Notify("import complete: all writes to ZooKeeper were copied")
	}
	if n := len(c.ForeignACL); n > 0 {
		a.Notify("%d znodes, such as %s, use an ACL scheme other than world or digest, which grants no access in Conch: change their ACLs in ZooKeeper, and run the import again",
			n, report.Escape(c.ForeignACL[0]))
	}
	c.Ephemeral = mirror.Ephemeral()
	return a.StdoutPrinter().NodesImported(c.NodeImport)
}

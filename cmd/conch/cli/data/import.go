package data

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/importer"
	"github.com/conch-lock/conch/frontend/etcd/source"
	"github.com/conch-lock/conch/sdk"
)

// ImportCommand returns the command conch import.
func ImportCommand() *cobra.Command {
	return app.CommandGroup("import", "Import keys from etcd or ZooKeeper", "  conch import etcd --from 10.0.0.7:2379 --follow",
		importEtcd(), importZooKeeper())
}

// etcdImport holds the flags of conch import etcd.
type etcdImport struct {
	from, prefix       string
	follow, dryRun     bool
	deleteExtra        bool
	cacert, cert, key  string
	user, passwordFile string
}

func importEtcd() *cobra.Command {
	i := etcdImport{}
	c := &cobra.Command{
		Use: "etcd", Short: "Import keys from etcd",
		Long: `Copies all keys from an etcd cluster, without modifying that cluster. Keys with a lease are skipped,
because their owners recreate them. Revision numbers are not preserved.

A repeated import copies all keys again, and deletes from Conch the keys that etcd's history shows as
deleted. Keys that were created or changed in Conch are deleted only with --delete.

With --follow, the import keeps copying changes. Stop the applications that write to etcd, and then
interrupt the import. Before it exits, it copies the remaining changes.`,
		Example: "  conch import etcd --from 10.0.0.7:2379 --dry-run\n  conch import etcd --from 10.0.0.7:2379 --follow",
		Args:    app.ExactArgs(),
	}
	f := c.Flags()
	f.StringVar(&i.from, "from", "", "`HOST:PORT` of an etcd member; prefix it with https:// for TLS")
	f.StringVar(&i.prefix, "prefix", "", "import only keys that start with `PREFIX`")
	f.BoolVar(&i.follow, "follow", false, "keep copying changes until interrupted")
	f.BoolVar(&i.deleteExtra, "delete", false, "also delete all keys that etcd does not have, except keys owned by a session")
	f.BoolVar(&i.dryRun, "dry-run", false, "write nothing, and report keys that exceed the size limits")
	app.DeclareVariables(f, "dry-run")
	f.StringVar(&i.cacert, "from-cacert", "", "CA certificate `FILE` for verifying etcd")
	f.StringVar(&i.cert, "from-cert", "", "client certificate `FILE` for etcd")
	f.StringVar(&i.key, "from-key", "", "private key `FILE` for --from-cert")
	f.StringVar(&i.user, "from-user", "", "etcd user `NAME`")
	f.StringVar(&i.passwordFile, "from-password-file", "", "`FILE` that contains the password of --from-user")
	c.RunE = app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
		if i.follow && i.dryRun {
			return app.UsageErrorf("--follow and --dry-run cannot be used together")
		}
		from, err := i.dial(ctx, a.Global.Timeout)
		if err != nil {
			return err
		}
		defer func() { _ = from.Close() }()
		c, err := a.Connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		return i.run(ctx, a, from, c)
	})
	return c
}

// dial connects and logs in to the source etcd cluster.
func (i etcdImport) dial(ctx context.Context, timeout time.Duration) (*source.Etcd, error) {
	cfg := source.Config{User: i.user, RequestTimeout: timeout}
	address, https := strings.CutPrefix(strings.TrimPrefix(strings.TrimSuffix(i.from, "/"), "http://"), "https://")
	cfg.Address = address
	switch {
	case address == "":
		return nil, app.UsageErrorf("--from is required: the HOST:PORT of an etcd member")
	case strings.Contains(address, ","):
		return nil, app.UsageErrorf("--from must be the HOST:PORT of a single etcd member, got %s", app.Quote(i.from))
	case i.user != "" && i.passwordFile == "":
		return nil, app.UsageErrorf("--from-user requires --from-password-file")
	case https || i.cacert != "" || i.cert != "":
		set, err := app.OpenCertificates(certificates.Files{
			Cert: certificates.File{Flag: "--from-cert", Path: i.cert}, Key: certificates.File{Flag: "--from-key", Path: i.key},
			RootCAs: certificates.File{Flag: "--from-cacert", Path: i.cacert},
		})
		if err != nil {
			return nil, err
		}
		cfg.TLS = set.ClientConfig()
	}
	if i.user != "" {
		password, err := config.ReadSecret(i.passwordFile)
		if err != nil {
			return nil, fmt.Errorf("cannot log in to etcd as %s: %w", i.user, err)
		}
		cfg.Password = password
	}
	from, err := source.Dial(cfg)
	if err != nil {
		return nil, err
	}
	if err := from.Login(ctx); err != nil {
		_ = from.Close()
		return nil, fmt.Errorf("cannot log in to etcd as %s: %w", i.user, err)
	}
	return from, nil
}

// run copies the keys, and deletes the keys that etcd no longer has. With --follow, it then copies changes until interrupted.
func (i etcdImport) run(ctx context.Context, a *app.App, from *source.Etcd, to *sdk.Client) error {
	last := ctx
	if i.follow {
		var stop func()
		last, stop = app.CancelOnInterrupt(ctx)
		defer stop() // this runs after the message below is unregistered, so a normal exit is not reported as an interruption
		told := context.AfterFunc(last, func() {
			a.Notify("interrupted: copying the remaining changes from etcd; interrupt again to stop immediately")
		})
		defer told()
	}
	c := importer.NewEtcdCopier(to, i.dryRun)
	keys, stale := source.Prefix(i.prefix), importer.NewStaleKeys(to, i.prefix, i.dryRun)
	progressBar := app.NewProgress(a, "keys")
	revision, err := from.Keys(ctx, keys, func(list []*mvccpb.KeyValue) error {
		if err := stale.ComparePage(ctx, list); err != nil {
			return err
		}
		for _, kv := range list {
			if err := c.Put(ctx, kv); err != nil {
				return err
			}
		}
		progressBar.Add(len(list))
		return nil
	})
	if err == nil {
		err = c.Flush(ctx)
	}
	progressBar.Clear()
	if errors.Is(err, source.ErrNoUser) {
		return fmt.Errorf("cannot copy keys from %s: %w: set --from-user and --from-password-file to a user with read permission",
			i.from, err)
	}
	if err != nil {
		return fmt.Errorf("cannot copy keys from %s: %w", i.from, err)
	}
	c.Revision = revision
	if err := i.deleteStaleKeys(ctx, a, from, stale); err != nil {
		return fmt.Errorf("cannot apply the deletions from %s: %w", i.from, err)
	}
	c.Deleted = stale.Deleted()
	if !i.follow {
		return a.StdoutPrinter().Imported(c.Result())
	}
	if last.Err() == nil {
		a.Notify("copied up to etcd revision %d; following changes until interrupted", revision)
	}
	c.Revision, err = from.Changes(ctx, last, source.Follow{Range: keys, After: revision, Each: func(events []*mvccpb.Event) error {
		for _, e := range events {
			if err := c.ApplyEvent(ctx, e); err != nil {
				return err
			}
		}
		return c.Flush(ctx)
	}, OnUnreachable: func(err error) { a.Notify("%v; retrying", err) }})
	if err != nil {
		return fmt.Errorf("import incomplete: writes to %s after revision %d may be missing: %w: "+
			"do not switch the applications yet, and run the import again", i.from, c.Revision, err)
	}
	if len(c.Result().TooLarge) == 0 {
		a.Notify("import complete: all writes to etcd were copied")
	} else {
		a.Notify("import incomplete: some keys exceed the size limits")
	}
	return a.StdoutPrinter().Imported(c.Result())
}

// deleteStaleKeys deletes the keys that etcd no longer has, and reports the keys that it keeps.
func (i etcdImport) deleteStaleKeys(ctx context.Context, a *app.App, from *source.Etcd, stale *importer.StaleKeys) error {
	if err := stale.ComparePage(ctx, nil); err != nil || stale.Len() == 0 {
		return err
	}
	if i.deleteExtra {
		return stale.DeleteAll(ctx)
	}
	compacted, err := from.History(ctx, source.Follow{Range: source.Prefix(i.prefix), Each: func(events []*mvccpb.Event) error {
		return stale.ApplyHistory(ctx, events)
	}})
	if err == nil {
		err = stale.Flush(ctx)
	}
	if err != nil || stale.Len() == 0 {
		return err
	}
	why := "etcd never had them, or they were changed in Conch"
	if compacted != 0 {
		why = "etcd compacted its history, so it is unknown whether they were deleted there"
	}
	a.Notify("kept %d keys that are not in etcd, such as %s: %s; use --delete to delete them", stale.Len(), stale.First(), why)
	return nil
}

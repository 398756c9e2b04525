package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/etcd/source"
	"github.com/conch-lock/conch/sdk"
)

func importCommand() *cobra.Command {
	return group("import", "Take over the keys of another system", "  conch import etcd --from 10.0.0.7:2379 --follow", importEtcd(), importZooKeeper())
}

// etcdImport are the flags of conch import etcd.
type etcdImport struct {
	from, prefix      string
	follow, dryRun    bool
	remove            bool
	cacert, cert, key string
	user, password    string
}

func importEtcd() *cobra.Command {
	i := etcdImport{}
	c := &cobra.Command{
		Use: "etcd", Short: "Copy the keys of an etcd",
		Long: `Etcd copies all keys of an etcd, which stay as they are there. Run again, it copies them again,
and deletes those that were deleted in the etcd meanwhile. Keys that the etcd never had stay, and
so do those that have got another value here.

With --follow it then copies every change, until it is interrupted: it ends when all that was
written before has arrived, and says so. So stop the programs that write, interrupt it, and start
them with the address of Conch. If the etcd cannot be reached at the end, it fails.

Keys of leases are left out: the programs that own them write them again. Revisions begin
anew. With --dry-run nothing is written, and what does not fit is named.`,
		Example: "  conch import etcd --from 10.0.0.7:2379 --dry-run\n  conch import etcd --from 10.0.0.7:2379 --follow",
		Args:    exactly(),
	}
	f := c.Flags()
	f.StringVar(&i.from, "from", "", "`HOST:PORT` of the etcd, with https:// for TLS")
	f.StringVar(&i.prefix, "prefix", "", "copy the keys that begin with `PREFIX` alone")
	f.BoolVar(&i.follow, "follow", false, "go on with every change until interrupted")
	f.BoolVar(&i.remove, "delete", false, "also delete all other keys that the etcd does not have; not those of sessions")
	f.BoolVar(&i.dryRun, "dry-run", false, "write nothing, and say what does not fit")
	f.StringVar(&i.cacert, "from-cacert", "", "`FILE` of the authorities that the etcd is certified by")
	f.StringVar(&i.cert, "from-cert", "", "certificate `FILE` to show to the etcd")
	f.StringVar(&i.key, "from-key", "", "key `FILE` of --from-cert")
	f.StringVar(&i.user, "from-user", "", "`NAME` of a user of the etcd")
	f.StringVar(&i.password, "from-password-file", "", "`FILE` with the password of --from-user")
	c.RunE = action(func(ctx context.Context, a *App, _ []string) error {
		if i.follow && i.dryRun {
			return usage("--follow and --dry-run: only one of them is allowed")
		}
		from, err := i.dial(ctx, a.global.timeout)
		if err != nil {
			return err
		}
		defer func() { _ = from.Close() }()
		c, err := a.connect(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		return i.run(ctx, a, from, c)
	})
	return c
}

// dial connects to the etcd.
func (i etcdImport) dial(ctx context.Context, patience time.Duration) (*source.Etcd, error) {
	cfg := source.Config{User: i.user, Patience: patience}
	address, https := strings.CutPrefix(strings.TrimPrefix(strings.TrimSuffix(i.from, "/"), "http://"), "https://")
	switch cfg.Address = address; {
	case address == "":
		return nil, usage("--from is missing: the HOST:PORT of the etcd")
	case strings.Contains(address, ","):
		return nil, usage("--from %s: one HOST:PORT is allowed, of any member of the etcd", quote(i.from))
	case i.user != "" && i.password == "":
		return nil, usage("--from-password-file is missing: the file with the password of --from-user")
	case https || i.cacert != "" || i.cert != "":
		set, err := openCertificates(certificates.Files{
			Cert: certificates.File{Flag: "--from-cert", Path: i.cert}, Key: certificates.File{Flag: "--from-key", Path: i.key},
			Authorities: certificates.File{Flag: "--from-cacert", Path: i.cacert},
		})
		if err != nil {
			return nil, err
		}
		cfg.TLS = set.Client()
	}
	if i.user != "" {
		password, err := config.ReadText(i.password)
		if err != nil {
			return nil, fmt.Errorf("log in to the etcd as %s: %w", i.user, err)
		}
		cfg.Password = strings.TrimRight(string(password), "\r\n")
	}
	from, err := source.Dial(cfg)
	if err != nil {
		return nil, err
	}
	if err := from.Login(ctx); err != nil {
		_ = from.Close()
		return nil, fmt.Errorf("log in to the etcd as %s: %w", i.user, err)
	}
	return from, nil
}

// run copies the keys, deletes what is no more, and then copies the changes if that is wanted.
func (i etcdImport) run(ctx context.Context, a *App, from *source.Etcd, to *sdk.Client) error {
	last := ctx
	if i.follow {
		var stop func()
		last, stop = untilStopped(ctx)
		defer stop() // after told: the end of the command is no interruption
		told := context.AfterFunc(last, func() {
			a.say("interrupted: copying what was written to the etcd until now; interrupt again to stop at once")
		})
		defer told()
	}
	c := &copier{to: to, dry: i.dryRun, large: map[string]bool{}}
	keys, rest := source.Prefix(i.prefix), newSurplus(to, i.prefix, i.dryRun)
	shown := a.newProgress("keys")
	revision, err := from.Keys(ctx, keys, func(list []*mvccpb.KeyValue) error {
		if err := rest.page(ctx, list); err != nil {
			return err
		}
		for _, kv := range list {
			if err := c.put(ctx, kv); err != nil {
				return err
			}
		}
		shown.add(len(list))
		return nil
	})
	if err == nil {
		err = c.flush(ctx)
	}
	shown.clear()
	if errors.Is(err, source.ErrNoUser) {
		return fmt.Errorf("copy the keys of %s: %w: name one that may read them, with --from-user and --from-password-file", i.from, err)
	}
	if err != nil {
		return fmt.Errorf("copy the keys of %s: %w", i.from, err)
	}
	c.Revision = revision
	if err := i.clean(ctx, a, from, rest); err != nil {
		return fmt.Errorf("delete what was deleted in %s: %w", i.from, err)
	}
	c.Deleted = rest.deleted
	if !i.follow {
		return a.results().Imported(c.result())
	}
	if last.Err() == nil {
		a.say("copied up to revision %d of the etcd; every change follows until this is interrupted", revision)
	}
	c.Revision, err = from.Changes(ctx, last, source.Follow{Range: keys, After: revision, Each: func(events []*mvccpb.Event) error {
		for _, e := range events {
			if err := c.change(ctx, e); err != nil {
				return err
			}
		}
		return c.flush(ctx)
	}, Away: func(err error) { a.say("%v; it is asked again", err) }})
	if err != nil {
		return fmt.Errorf("not everything has arrived: what was written to %s after revision %d may be missing: %w: "+
			"leave the programs where they are, and run this again", i.from, c.Revision, err)
	}
	if len(c.large) == 0 {
		a.say("everything that was written to the etcd has arrived")
	} else {
		a.say("not everything has arrived: some keys do not fit")
	}
	return a.results().Imported(c.result())
}

// clean deletes keys that the etcd does not have any more, and says which ones stay.
func (i etcdImport) clean(ctx context.Context, a *App, from *source.Etcd, rest *surplus) error {
	if err := rest.page(ctx, nil); err != nil || len(rest.keys) == 0 {
		return err
	}
	if i.remove {
		return rest.removeAll(ctx)
	}
	compacted, err := from.History(ctx, source.Follow{Range: source.Prefix(i.prefix), Each: func(events []*mvccpb.Event) error {
		return rest.history(ctx, events)
	}})
	if err == nil {
		err = rest.flush(ctx)
	}
	if err != nil || len(rest.keys) == 0 {
		return err
	}
	why := "it never had them, or they were changed here"
	if compacted != 0 {
		why = "it may have had them, but has compacted its history"
	}
	a.say("%d keys here are not in the etcd, such as %s, and stay: %s; --delete deletes them", len(rest.keys), rest.first(), why)
	return nil
}

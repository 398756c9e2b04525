package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
)

// SnapshotCommand returns the command conch snapshot.
func SnapshotCommand() *cobra.Command {
	return app.CommandGroup("snapshot", "Back up and restore the cluster",
		"  conch snapshot save /backup/conch.snapshot\n  conch snapshot verify /backup/conch.snapshot",
		snapshotSaveCommand(), snapshotListCommand(), snapshotVerifyCommand(), snapshotRestoreCommand())
}

// snapshotSave holds the flags of conch snapshot save.
type snapshotSave struct {
	allCells bool // the value of --all-cells
	oneCell  bool // --cell is on the command line, and selects the only cell to save
	stale    bool
	every    time.Duration
	keep     int    // the number of backups to keep in a directory; 0 keeps all
	dataDir  string // the data directory of a stopped node
	cluster  string // the cluster that dataDir belongs to
}

// defaultScheduleKeep is the number of backups that --every keeps without --keep.
const defaultScheduleKeep = 48

func snapshotSaveCommand() *cobra.Command {
	s := snapshotSave{}
	c := &cobra.Command{
		Use: "save FILE|DIR|-", Short: "Save a backup of a running cluster",
		Annotations: app.Traits{Scope: app.ScopeListing}.Annotations(),
		Long: `Writes a backup to FILE, or to standard output if FILE is "-". The backup can be taken from any node.
The backup contains every write acknowledged before it started. FILE is replaced only by a complete,
verified backup, and is readable only by its owner. If FILE is a backup from before the cluster lost its
data, or of another cluster or other cells, the command moves it to FILE.before-TIME_NUMBER and warns.

The backup contains every cell, with its settings and placement. Only --cell on the command line limits
it to one cell; CONCH_CELL and the configuration file do not. If a cell has no quorum, the command saves
a surviving replica, or leaves the cell out if there is none. It names each such cell, and exits with
code 1. If the default cell has no quorum, nothing is saved unless you pass --all-cells or --stale.

With a directory DIR, each backup is named by its time in UTC and its contents. A single save removes
old backups only with --keep, which limits the number of backups of the same cluster and contents in
DIR. Other files are never removed, and neither are backups from before the cluster was recreated empty.
With --every, the command runs until it is stopped, retries failed backups, and warns when one is
overdue. A restart does not reset the schedule.

For object storage, use s3://BUCKET/NAME as a file, or s3://BUCKET/PREFIX/ as a directory, also in
conch snapshot ls, verify and restore. See docs/backup.md for the credentials.

If the cluster cannot start, --data-dir reads the data directory of a stopped node without changing
it. Among backups from several nodes, the newest has the highest Raft term, or on a tie the highest
index (see conch snapshot verify).`,
		Example: `  conch snapshot save /backup/conch.snapshot
  conch snapshot save /backup --every 1h --keep 48
  conch snapshot save s3://backups/conch/ --every 1h --keep 48
  conch snapshot save rescued.snapshot --data-dir /var/lib/conch
  conch snapshot save --cell billing billing.snapshot
  conch snapshot save - | ssh backup 'umask 077; cat > conch-$(date +%s).snapshot'`,
		Args: app.ExactArgs("FILE"),
	}
	f := c.Flags()
	f.BoolVar(&s.allCells, "all-cells", false, "save all cells even if the default cell has no quorum")
	f.BoolVar(&s.stale, "stale", false, "save a backup even if the cluster has no leader; the latest writes may be missing")
	f.DurationVar(&s.every, "every", 0, "keep running, and save a backup at this interval")
	f.IntVar(&s.keep, "keep", 0, fmt.Sprintf("number of backups to keep in DIR (default: all, or %d with --every)", defaultScheduleKeep))
	f.StringVar(&s.dataDir, "data-dir", "", "read from the data directory `DIR` of a stopped node")
	f.StringVar(&s.cluster, "cluster", "conch", "`NAME` of the cluster that --data-dir belongs to")
	app.DeclareVariables(f, "keep", "cluster")
	c.RunE = app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
		switch err := checkBackupLocation(args[0]); {
		case err != nil:
			return err
		case s.every < 0 || (s.every > 0 && s.every < time.Second):
			return app.UsageErrorf("--every must be at least 1s, got %v", s.every)
		case s.keep < 1 && app.IsFlagSet(c, "keep"):
			return app.UsageErrorf("--keep must be at least 1, got %d", s.keep)
		case s.allCells && a.Global.Cell != app.DefaultCell:
			return app.UsageErrorf("--all-cells saves the whole cluster, and cannot be used with --cell %s", app.Quote(a.Global.Cell))
		}
		// If the environment describes a schedule, single saves that a supervisor repeats would soon replace all older backups.
		if app.IsFlagSet(c, "keep") && !app.IsOnCommandLine(c, "keep") {
			if err := app.RejectVariable(a, c, "every"); err != nil {
				return err
			}
		}
		s.oneCell = app.IsOnCommandLine(c, "cell") && !s.allCells
		if s.every > 0 {
			s.keep = cmp.Or(s.keep, defaultScheduleKeep)
		}
		ctx, stop := app.CancelOnInterrupt(ctx)
		defer stop()
		get, err := s.getter(ctx, a)
		if err != nil {
			return err
		}
		if backup.IsS3URL(args[0]) {
			return s.saveToBucket(ctx, a, args[0], get)
		}
		info, err := os.Stat(args[0])
		switch {
		case args[0] == "-":
			if out, ok := a.Out.(*os.File); ok && app.IsTerminal(out) {
				return app.UsageErrorf("cannot write a backup to a terminal: give a file name, or redirect standard output")
			}
			out := a.Out
			if app.IsFlagSet(a.Cmd, "timeout") {
				out = backup.TimedWriter(out, a.Global.Timeout)
			}
			b, err := get(out)
			if err != nil {
				return err
			}
			return reportSaved(a, a.Printer(a.Err), b)
		case err == nil && info.IsDir():
			series, err := backup.OpenSeries(args[0], s.keep)
			if err != nil {
				return err
			}
			return s.saveSeries(ctx, a, series, get)
		case s.every > 0 || app.IsOnCommandLine(c, "keep"):
			if err != nil { // do not create the directory, because its disk may not be mounted
				return fmt.Errorf("--every and --keep require an existing directory: %w", err)
			}
			return app.UsageErrorf("--every and --keep require a directory, but %s is a file", args[0])
		}
		if err == nil {
			get = backup.RequireAllCells(get, args[0])
		}
		b, err := backup.Save(get, args[0])
		if err != nil {
			return err
		}
		return reportSaved(a, a.StdoutPrinter(), b)
	})
	return c
}

// reportSaved tells the cluster that a backup was saved, prints the backup, and names the cells that it lacks. It fails if a
// cluster backup is degraded.
func reportSaved(a *app.App, p *report.Printer, b backup.Backup) error {
	ctx, cancel := context.WithTimeout(context.Background(), backupStallTimeout(a)) // a signal must not skip the confirmation
	defer cancel()
	if err := b.ConfirmStored(ctx); err != nil {
		app.Warn(a, "the backup is saved, but the cluster could not be told, so its metrics show an older backup: %s", a.DescribeError(err))
	}
	err := p.BackupSaved(b)
	if b.EarlierFile != "" {
		app.Warn(a, "moved the earlier backup to %s: it may be from before a data loss, or of another cluster or other cells; "+
			"restore or delete it by hand", b.EarlierFile)
	}
	if b.EarlierUnchecked {
		app.Warn(a, "cannot read %s, so a backup from before a data loss would be replaced: "+
			"allow s3:GetObject and s3:ListBucket, or save to a prefix that ends with a slash", b.File)
	}
	if len(b.OmittedCells) > 0 {
		a.Notify("this backup contains only cell %s, and leaves out %s: omit --cell to back up the whole cluster",
			b.Cell, strings.Join(b.OmittedCells, ", "))
	}
	return errors.Join(err, degradedError(b.CellsWithProblems()))
}

// degradedError names the cells that a cluster backup lacks or has only a stale copy of; nil if there are none.
func degradedError(cells []backup.Cell) error {
	if len(cells) == 0 {
		return nil
	}
	var problems []string
	for _, c := range cells {
		problems = append(problems, report.CellProblem(c))
	}
	return fmt.Errorf("the backup is incomplete: %s", strings.Join(problems, "; "))
}

// getter returns the function that produces the backup that the flags select.
func (s snapshotSave) getter(ctx context.Context, a *app.App) (backup.Getter, error) {
	get, err := s.cellGetter(ctx, a)
	if err != nil {
		return nil, err
	}
	if s.oneCell {
		return func(out io.Writer) (backup.Backup, error) { return get(a.Global.Cell, s.stale, out) }, nil
	}
	getAll := backup.AllCells(ctx, get, s.stalePolicy())
	return func(out io.Writer) (backup.Backup, error) {
		b, err := getAll(out)
		if !s.allCells && (errors.Is(err, sdk.ErrUnauthenticated) || errors.Is(err, sdk.ErrPermissionDenied)) {
			err = fmt.Errorf("%w; a backup of all cells needs a credential of the default cell: to save only your cell, pass --cell NAME", err)
		}
		return b, err
	}, nil
}

func (s snapshotSave) stalePolicy() backup.StalePolicy {
	switch {
	case s.stale || s.dataDir != "":
		return backup.AcceptStale
	case s.allCells:
		return backup.PreferCurrent
	}
	return backup.RequireCurrentDefault
}

// cellGetter returns the function that backs up one cell, from the running cluster or from a stopped node.
func (s snapshotSave) cellGetter(ctx context.Context, a *app.App) (backup.CellGetter, error) {
	if s.dataDir != "" {
		return func(cell string, _ bool, out io.Writer) (backup.Backup, error) {
			return backup.FromStoppedNodeCell(s.dataDir, s.cluster, cell)(out)
		}, nil
	}
	source, err := newBackupSource(a)
	if err != nil {
		return nil, err
	}
	source.UseDefaultCellCredential, source.StallTimeout = !s.oneCell, backupStallTimeout(a)
	if a.ErrTerminal && a.Global.Output == "text" {
		last := time.Now()
		source.Progress = func(bytes int64) {
			if now := time.Now(); now.Sub(last) > app.ProgressRedrawInterval {
				last = now
				a.StderrMu.Lock()
				defer a.StderrMu.Unlock()
				_, _ = io.WriteString(a.Err, "\r"+report.Bytes(uint64(bytes))+"   \r") // a failure to show progress does not matter
			}
		}
	}
	return func(cell string, stale bool, out io.Writer) (backup.Backup, error) {
		source.Cell, source.Stale = cell, stale
		return source.Copy(ctx, out)
	}, nil
}

// newBackupSource returns the settings for the transfer of a backup. As for other commands, the local node's socket comes first.
func newBackupSource(a *app.App) (*backup.Source, error) {
	cfg, err := a.ClientConfig()
	if err != nil {
		return nil, err
	}
	source := &backup.Source{Endpoints: a.Global.Endpoints, TLS: cfg.GetTLS, Credential: cfg.Credential, Timeout: a.Global.Timeout}
	if dir := app.LocalSocketDir(a); dir != "" {
		source.Socket = func(ctx context.Context) (net.Conn, error) { return coordinator.DialSocket(ctx, dir) }
	}
	return source, nil
}

// defaultBackupStallTimeout is how long a backup may make no progress, unless --timeout is set.
const defaultBackupStallTimeout = 30 * time.Second

func backupStallTimeout(a *app.App) time.Duration {
	if app.IsFlagSet(a.Cmd, "timeout") {
		return a.Global.Timeout
	}
	return defaultBackupStallTimeout
}

// saveToBucket saves a backup, or a series of backups, to object storage.
func (s snapshotSave) saveToBucket(ctx context.Context, a *app.App, name string, get backup.Getter) error {
	b, err := backup.OpenBucket(ctx, name, a.Getenv, backupStallTimeout(a))
	switch {
	case err != nil:
		return app.UsageErrorf("%v", err)
	case b.IsSeries():
		return s.saveSeries(ctx, a, b.OpenSeries(s.keep), get)
	case s.every > 0 || app.IsOnCommandLine(a.Cmd, "keep"):
		return app.UsageErrorf("--every and --keep require a name that ends with a slash, such as %s/", name)
	}
	if !s.oneCell && b.MayExist() {
		get = backup.RequireAllCells(get, name)
	}
	saved, err := b.Save(get)
	if err != nil {
		return err
	}
	return reportSaved(a, a.StdoutPrinter(), saved)
}

// saveSeries adds one backup to a series. With --every, it keeps adding backups until the command is stopped.
func (s snapshotSave) saveSeries(ctx context.Context, a *app.App, series *backup.Series, get backup.Getter) error {
	defer series.Close()
	series.OnLoss = func(names []string) {
		app.Warn(a, "the data was lost and recreated after %s: --keep leaves %s from before the loss, to restore or delete by hand",
			names[len(names)-1], report.Count(len(names), "backup"))
	}
	if s.every == 0 {
		b, err := series.Add(get)
		if err != nil {
			return err
		}
		err = reportSaved(a, a.StdoutPrinter(), b)
		if pruneErr := series.Prune(b); pruneErr != nil {
			err = errors.Join(err, fmt.Errorf("the backup is saved, but old backups could not be removed: %w", pruneErr))
		}
		return err
	}
	signal.Ignore(syscall.SIGHUP) // like a node, the schedule keeps running when its terminal or output is closed
	app.IgnoreSIGPIPE()
	a.Out, a.Err = &app.TimeoutWriter{To: a.Out}, &app.TimeoutWriter{To: a.Err}
	schedule := backup.Schedule{
		Series: series, Get: get, Scope: backup.ScopeOf(a.Global.Cell, !s.oneCell), Every: s.every,
		Saved: func(b backup.Backup) {
			// Ignore errors from a closed output.
			if err := reportSaved(a, a.StdoutPrinter(), b); err != nil && len(b.CellsWithProblems()) > 0 {
				app.Warn(a, "%s", a.DescribeError(err))
			}
			if err := series.Prune(b); err != nil {
				app.Warn(a, "failed to remove old backups: %s", a.DescribeError(err))
			}
		},
		Failed: func(err error, retryIn time.Duration) {
			app.Warn(a, "backup failed: %s; retrying in %s", a.DescribeError(err), report.Duration(retryIn))
		},
		Overdue: func(age time.Duration) {
			app.Warn(a, "backup is overdue: none for %s (--every is %s)", report.Duration(age), report.Duration(s.every))
		},
	}
	schedule.Run(ctx)
	return nil
}

func snapshotListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls DIR|URL", Short: "List the backups in a directory or bucket",
		Annotations: app.Traits{Scope: app.ScopeNone}.Annotations(),
		Long: `Lists each backup in DIR, or under s3://BUCKET/PREFIX/, with its time, cluster, cells and size. A backup
from before its cluster was recreated empty is marked. The command does not verify the backups.`,
		Example: "  conch snapshot ls /backup\n  conch snapshot ls s3://backups/conch/ -o json",
		Args:    app.ExactArgs("DIR"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			location := args[0]
			if err := checkBackupLocation(location); err != nil {
				return err
			}
			series := backup.ReadSeries(location)
			if backup.IsS3URL(location) {
				b, err := backup.OpenBucket(ctx, strings.TrimSuffix(location, "/")+"/", a.Getenv, backupStallTimeout(a))
				if err != nil {
					return app.UsageErrorf("%v", err)
				}
				series = b.OpenSeries(0)
			} else if info, err := os.Stat(location); location == "-" || (err == nil && !info.IsDir()) {
				return app.UsageErrorf("%s is not a directory: to inspect one backup, use conch snapshot verify", app.Quote(location))
			}
			list, err := series.List()
			if err != nil {
				return err
			}
			if len(list) == 0 {
				a.Notify("no backups in %s", location)
			}
			return a.StdoutPrinter().Backups(list)
		}),
	}
}

func snapshotVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE|DIR|-", Short: "Verify a backup and show its contents",
		Annotations: app.Traits{Scope: app.ScopeNone}.Annotations(),
		Long: `Loads a backup, and checks its checksums and the consistency of its data. The command runs offline,
and needs as much memory as a node. If FILE is "-", the backup is read from standard input. For a
directory DIR, the command verifies the newest backup of all cells.

The command fails if a backup of all cells has a missing or damaged cell.`,
		Example: "  conch snapshot verify /backup/conch.snapshot",
		Args:    app.ExactArgs("FILE"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			in, err := openBackup(ctx, a, args[0])
			if loss := (*backup.LossError)(nil); errors.As(err, &loss) { // verifying the wrong backup does no harm
				a.Notify("%v", loss)
				in, err = openBackup(ctx, a, loss.Newest)
			}
			if err != nil {
				return err
			}
			defer in.Close()
			if in.AllCells {
				return verifyCluster(a, in)
			}
			b, err := in.next(anyCell)
			if err != nil {
				return err
			}
			defer b.Close()
			return a.StdoutPrinter().Backup(b, b.OtherCells())
		}),
	}
}

// verifyCluster loads the cells of a cluster backup one at a time, and prints them.
func verifyCluster(a *app.App, in *backupInput) error {
	var loaded []*coordinator.Backup
	for {
		b, err := in.next(anyCell)
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		loaded = append(loaded, b.Summary())
		b.Close()
	}
	missing := slices.DeleteFunc(slices.Clone(in.Cells), func(c backup.Cell) bool { return !c.Missing })
	return errors.Join(a.StdoutPrinter().ClusterBackup(loaded, in.Cells), degradedError(missing))
}

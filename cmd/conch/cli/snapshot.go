package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/accesstoken"
	"github.com/conch-lock/conch/sdk"
)

func snapshotCommand() *cobra.Command {
	return group("snapshot", "Back up the cluster, and restore it",
		"  conch snapshot save /backup/conch.snapshot\n  conch snapshot verify /backup/conch.snapshot",
		snapshotSaveCommand(), snapshotVerifyCommand(), snapshotRestoreCommand())
}

// snapshotSave are the flags of conch snapshot save.
type snapshotSave struct {
	stale   bool
	every   time.Duration
	keep    int
	dataDir string // of a stopped node
	cluster string // to which that belongs
}

func snapshotSaveCommand() *cobra.Command {
	s := snapshotSave{}
	c := &cobra.Command{
		Use: "save FILE|DIR|-", Short: "Save all that the cluster has, while it serves",
		Long: `Save writes the state of one cell to FILE, or to standard output for -. Any node can be
asked. The backup has everything that was acknowledged before. FILE is complete and checked, or
what was there before is untouched. Its owner alone can read it.

For a directory DIR, the backup is named by its time in UTC, and only the newest --keep backups of
the cluster stay. Other files are never removed. With --every the command goes on until it is
stopped, also when the cluster or the disk fails for a while: it then says so, tries again, and
says when a backup is overdue. Started again, it continues where it was.

s3://BUCKET/NAME is a file in object storage, and s3://BUCKET/FOLDER/ stands for a directory there.
The keys are in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and the address of a storage other than
that of AWS in AWS_ENDPOINT_URL. conch snapshot verify and restore read from there, too.

When the cluster cannot run any more, --data-dir reads the data directory of a stopped node, which
stays as it is. Of several, the newest state has the highest term, and then the highest index: see
conch snapshot verify.`,
		Example: `  conch snapshot save /backup/conch.snapshot
  conch snapshot save /backup --every 1h --keep 48
  conch snapshot save s3://backups/conch/ --every 1h --keep 48
  conch snapshot save rescued.snapshot --data-dir /var/lib/conch
  conch snapshot save - | ssh backup 'cat > conch.snapshot'`,
		Args: exactly("FILE"),
	}
	f := c.Flags()
	f.BoolVar(&s.stale, "stale", false, "also without a leader: what was written last may be missing")
	f.DurationVar(&s.every, "every", 0, "save again after this time, for as long as the command runs")
	f.IntVar(&s.keep, "keep", 48, "how many backups of the cluster stay in DIR")
	f.StringVar(&s.dataDir, "data-dir", "", "read the data directory `FOLDER` of a stopped node")
	setEnv(f, "data-dir", "CONCH_SNAPSHOT_DATA_DIR") // that of a node which runs may be in the environment
	f.StringVar(&s.cluster, "cluster", "conch", "`NAME` of the cluster that --data-dir belongs to")
	c.RunE = action(func(ctx context.Context, a *App, args []string) error {
		switch err := checkFile(args[0]); {
		case err != nil:
			return err
		case s.every < 0 || s.every > 0 && s.every < time.Second:
			return usage("--every %v: at least 1s is allowed", s.every)
		case s.keep < 1:
			return usage("--keep %d: at least 1 is allowed", s.keep)
		}
		ctx, stop := untilStopped(ctx)
		defer stop()
		get, err := s.getter(ctx, a)
		if err != nil {
			return err
		}
		if backup.InBucket(args[0]) {
			return s.toBucket(ctx, a, args[0], get)
		}
		info, err := os.Stat(args[0])
		switch {
		case args[0] == "-":
			if out, ok := a.Out.(*os.File); ok && isTerminal(out) {
				return usage("standard output is a terminal: name a file, or redirect it")
			}
			out := a.Out
			if given(a.cmd, "timeout") {
				out = backup.TimedWriter(out, a.global.timeout)
			}
			b, err := get(out)
			if err != nil {
				return err
			}
			return a.printer(a.Err).Saved(b)
		case err == nil && info.IsDir():
			series, err := backup.OpenSeries(args[0], s.keep)
			if err != nil {
				return err
			}
			return s.series(ctx, a, series, get)
		case s.every > 0 || typed(c, "keep"):
			if err != nil { // its disk may not be mounted
				return fmt.Errorf("--every and --keep need a directory that exists: %w", err)
			}
			return usage("--every and --keep need a directory, and %s is a file", args[0])
		}
		b, err := backup.Save(get, args[0])
		if err != nil {
			return err
		}
		return a.results().Saved(b)
	})
	return c
}

// getter is where backups come from, as the flags describe it.
func (s snapshotSave) getter(ctx context.Context, a *App) (backup.Getter, error) {
	if s.dataDir != "" {
		return backup.StoppedCell(s.dataDir, s.cluster, a.global.cell), nil
	}
	cfg, err := a.clientConfig()
	if err != nil {
		return nil, err
	}
	source := &backup.Source{Endpoints: a.global.endpoints, TLS: cfg.GetTLS, Credential: cfg.Credential, Cell: a.global.cell, Stale: s.stale, Timeout: a.global.timeout, Stall: a.stall()}
	if a.ErrTerminal && a.global.output == "text" {
		last := time.Now()
		source.Progress = func(bytes int64) {
			if now := time.Now(); now.Sub(last) > progressPause {
				last = now
				a.speaking.Lock()
				defer a.speaking.Unlock()
				_, _ = io.WriteString(a.Err, "\r"+report.Bytes(uint64(bytes))+"   \r") // nothing depends on it
			}
		}
	}
	return func(out io.Writer) (backup.Backup, error) { return source.Copy(ctx, out) }, nil
}

// backupStall is how long a backup may make no progress, unless --timeout says it.
const backupStall = 30 * time.Second

func (a *App) stall() time.Duration {
	if given(a.cmd, "timeout") {
		return a.global.timeout
	}
	return backupStall
}

// toBucket saves to object storage.
func (s snapshotSave) toBucket(ctx context.Context, a *App, name string, get backup.Getter) error {
	b, err := backup.OpenBucket(ctx, name, a.Getenv, a.stall())
	switch {
	case err != nil:
		return usage("%v", err)
	case b.Series():
		return s.series(ctx, a, b.Keep(s.keep), get)
	case s.every > 0 || typed(a.cmd, "keep"):
		return usage("--every and --keep need a name that ends with a slash, as %s/ does", name)
	}
	saved, err := b.Save(get)
	if err != nil {
		return err
	}
	return a.results().Saved(saved)
}

// series saves one backup after another, once or until the command is stopped.
func (s snapshotSave) series(ctx context.Context, a *App, series *backup.Series, get backup.Getter) error {
	defer series.Close()
	if s.every == 0 {
		b, err := series.Add(get)
		if err != nil {
			return err
		}
		return errors.Join(a.results().Saved(b), series.Prune(b))
	}
	signal.Ignore(syscall.SIGHUP) // as a node, it runs on when its terminal or output is closed
	survivePipes()
	a.Out, a.Err = &lastWords{a.Out}, &lastWords{a.Err}
	schedule := backup.Schedule{
		Series: series, Get: get, Every: s.every,
		Saved: func(b backup.Backup) {
			_ = a.results().Saved(b)
			if err := series.Prune(b); err != nil {
				a.say("old backups stay: %s", a.explain(err))
			}
		},
		Failed: func(err error, retryIn time.Duration) {
			a.say("no backup: %s; trying again in %s", a.explain(err), report.Duration(retryIn))
		},
		Overdue: func(age time.Duration) {
			a.say("a backup is overdue: there was none for %s, and --every is %s", report.Duration(age), report.Duration(s.every))
		},
	}
	schedule.Run(ctx)
	return nil
}

func snapshotVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE|-", Short: "Check a backup, and show what it has",
		Long: `Verify loads a backup as a restore does, and checks every byte and that the state is sound. It
needs no cluster, and as much memory as a node. It reads standard input for -.`,
		Example: "  conch snapshot verify /backup/conch.snapshot",
		Args:    exactly("FILE"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			b, err := a.readBackup(ctx, args[0])
			if err != nil {
				return err
			}
			return a.results().Backup(b)
		}),
	}
}

// addressForm is how the address of a storage begins.
var addressForm = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]+://`)

// checkFile refuses a name that is empty, as a variable that is not set leaves it, and an address that conch cannot use.
func checkFile(name string) error {
	switch {
	case name == "":
		return usage(`FILE "": the name of a file is needed`)
	case addressForm.MatchString(name) && !backup.InBucket(name):
		return usage("FILE %s: a file, s3://BUCKET/NAME and - are allowed; the address of a storage that speaks the protocol of S3 belongs in AWS_ENDPOINT_URL", quote(name))
	}
	return nil
}

// readBackup loads the backup in a file, or on standard input for -, and checks all of it.
func (a *App) readBackup(ctx context.Context, name string) (*coordinator.Backup, error) {
	if err := checkFile(name); err != nil {
		return nil, err
	}
	in, name, err := a.openBackup(ctx, name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	if given(a.cmd, "timeout") && !backup.InBucket(name) { // without it a pipe may take its time, as ssh does for a password
		in = backup.TimedReader(in, a.global.timeout)
		defer in.Close()
	}
	content := bufio.NewReader(in)
	head, err := content.Peek(4)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("%s cannot be read: %w", name, err)
	}
	for mark, program := range compressors {
		if strings.HasPrefix(string(head), mark) {
			return nil, fmt.Errorf("%s is compressed: %s -dc FILE | %s -", name, program, a.cmd.CommandPath())
		}
	}
	defer host.DeferGC()()
	return coordinator.ReadBackup(name, content)
}

// compressors are programs that backups are piped through, by the first bytes of what they write.
var compressors = map[string]string{"\x1f\x8b": "gzip", "\x28\xb5\x2f\xfd": "zstd", "\xfd7zX": "xz", "BZh": "bzip2"}

func (a *App) openBackup(ctx context.Context, name string) (in io.ReadCloser, called string, err error) {
	if backup.InBucket(name) {
		b, err := backup.OpenBucket(ctx, name, a.Getenv, a.stall())
		if err != nil {
			return nil, "", usage("%v", err)
		}
		if b.Series() {
			return nil, "", usage("%s has a series of backups: name one of them", name)
		}
		in, err := b.Open()
		return in, name, err
	}
	if name == "-" {
		if in, ok := a.In.(*os.File); ok && isTerminal(in) {
			return nil, "", usage("standard input is a terminal: redirect a backup to it, or name a file")
		}
		return io.NopCloser(a.In), "standard input", nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, "", usage("%s is a directory: name one of the backups in it", name)
	}
	in, err = os.Open(name)
	return in, name, err
}

const aboveUsage = "issue fencing tokens larger than `TOKEN`, the highest that any resource has seen"

// checkAbove validates the value of --above.
func checkAbove(above uint64) error {
	if above > machine.MaxAbove {
		return usage("--above must be at most %d, got %d", uint64(machine.MaxAbove), above)
	}
	return nil
}

func snapshotRestoreCommand() *cobra.Command {
	cfg, administrator := coordinator.RestoreConfig{}, ""
	c := &cobra.Command{
		Use: "restore FILE|-", Short: "Begin a new cluster with the keys of a backup",
		Long: `Restore makes an empty directory that of the first node of a new cluster, from a backup in FILE
or, for -, on standard input. It needs no running node. Start the node there, and add the others
with empty directories: conch members add.

Stop all nodes of the old cluster first. Neither they nor their data can take part in the new one.

  - Keys are as they were at the time of the backup. Those that belonged to a session are gone.
  - All sessions are over, and locks are free. One that was held in the backup stays closed for the
    TTL of its holder's session and its lock delay, since the holder may still be running.
  - New tokens, revisions and session ids are larger than any that the old cluster can have used,
    so that a resource that checks tokens refuses every old holder. They are derived from the clock. If a
    resource remembers a larger token, give --above.
  - Access tokens and passwords are as in the backup: those that were revoked later are valid again.
    With --revoke-credentials, all of them end, and so do the tokens that issuers have given so far.
  - Identities that were blocked after the backup, such as those of certificates, are accepted again: name
    them with --block.`,
		Example: `  conch snapshot restore /backup/conch.snapshot --data-dir /var/lib/conch --name n1 --peer 10.0.0.1:7754
  ssh backup 'cat conch.snapshot' | conch snapshot restore - --data-dir /var/lib/conch --name n1 --peer 10.0.0.1:7754`,
		Args: exactly("FILE"),
	}
	f := c.Flags()
	f.StringVar(&cfg.DataDir, "data-dir", "", "folder `DIR` for the data of the new node: empty, or not there yet")
	f.StringVar(&cfg.Name, "name", "n1", "`NAME` of the new node")
	f.StringVar(&cfg.Peer, "peer", "127.0.0.1:7754", "`HOST:PORT` at which other nodes will reach it")
	f.StringVar(&cfg.Cluster, "cluster", "", "`NAME` of the new cluster (default: as in the backup)")
	f.Uint64Var(&cfg.Above, "above", 0, aboveUsage)
	f.StringVar(&administrator, "revoke-credentials", "", "end all access tokens and passwords, and write a new access token of admin to a new `FILE`")
	f.StringSliceVar(&cfg.Blocked, "block", nil, "refuse an `IDENTITY`, which was blocked after the backup; can be repeated")
	c.RunE = action(func(ctx context.Context, a *App, args []string) error {
		if cfg.DataDir == "" {
			return usage("--data-dir is missing: name an empty folder for the data of the new node")
		}
		if err := checkAbove(cfg.Above); err != nil {
			return err
		}
		if err := cfg.Check(); err != nil {
			return usage("%v", err)
		}
		b, err := a.readBackup(ctx, args[0])
		if err != nil {
			return err
		}
		kept := *b // Restore changes the state
		var r coordinator.Restored
		restore := func() (err error) {
			r, err = b.Restore(cfg)
			return err
		}
		if administrator == "" {
			err = restore()
		} else {
			secret, _, _ := sdk.NewCredential(rights.Administrator, 0)
			token, _ := accesstoken.Parse(secret) // it was made just now
			cfg.Administrator = &token
			err = keepSecret("--revoke-credentials", administrator, secret, restore)
		}
		if errors.Is(err, machine.ErrClock) {
			return usage("%v, and new tokens depend on it: set the clock, or give --above with a token that is larger than all that resources remember", err)
		}
		if err != nil {
			return err
		}
		return a.results().Restored(r, &kept, cfg)
	})
	return c
}

package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// urlSchemePattern matches the scheme at the start of a URL.
var urlSchemePattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]+://`)

// checkBackupLocation rejects an empty file name, which an unset shell variable produces, and URLs other than s3://.
func checkBackupLocation(name string) error {
	switch {
	case name == "":
		return app.UsageErrorf(`FILE must not be empty`)
	case urlSchemePattern.MatchString(name) && !backup.IsS3URL(name):
		return app.UsageErrorf(
			"invalid FILE %s: it must be a file, s3://BUCKET/NAME or -; for S3-compatible storage, set its URL in AWS_ENDPOINT_URL",
			app.Quote(name))
	}
	return nil
}

// backupInput is a backup of one cell or of a cluster that a command reads.
type backupInput struct {
	*backup.Reader
	name    string // the file name that messages show
	closers []io.Closer
}

// Close closes the file or object.
func (in *backupInput) Close() {
	for _, c := range in.closers {
		_ = c.Close() // closing a file that was only read cannot lose data
	}
}

// next calls [backup.Reader.Next], and reduces garbage collection while the cell loads.
func (in *backupInput) next(wanted func(cell string) bool) (*coordinator.Backup, error) {
	defer host.DeferGC()()
	return in.Next(wanted)
}

// laterFinder returns the function that finds the later backups beside this one. It tells the user whatever it cannot look at.
func (in *backupInput) laterFinder(
	ctx context.Context, a *app.App, wanted func(cell string) bool,
) func(*coordinator.Backup) *coordinator.BackupAccess {
	f := &backup.LaterFinder{Wanted: wanted, OnProblem: func(err error) {
		a.Notify("the restore may miss revocations in later backups: %v", err)
	}}
	open := sync.OnceFunc(func() {
		var err error
		f.Series, err = in.openNeighbors(ctx, a)
		if err != nil {
			f.OnProblem(err)
		}
	})
	return func(b *coordinator.Backup) *coordinator.BackupAccess {
		if !b.HasAccessControl() {
			return nil
		}
		open()
		if f.Series == nil {
			return nil
		}
		return f.Find(b)
	}
}

// openNeighbors returns the directory or the prefix that holds the backup.
func (in *backupInput) openNeighbors(ctx context.Context, a *app.App) (*backup.Series, error) {
	if backup.IsS3URL(in.name) {
		b, err := backup.OpenBucket(ctx, in.name, a.Getenv, backupStallTimeout(a))
		if err != nil {
			return nil, err
		}
		return b.Neighbors(), nil
	}
	if info, err := os.Stat(in.name); err != nil || !info.Mode().IsRegular() {
		return nil, errors.New("the backup comes from a pipe, and not from a directory")
	}
	file, err := filepath.EvalSymlinks(in.name)
	if err != nil {
		return nil, err
	}
	return backup.ReadSeries(filepath.Dir(file)), nil
}

func anyCell(string) bool { return true }

// compressorsByMagic maps the magic bytes of compressed files to the program that decompresses them.
var compressorsByMagic = map[string]string{"\x1f\x8b": "gzip", "\x28\xb5\x2f\xfd": "zstd", "\xfd7zX": "xz", "BZh": "bzip2"}

// A file that age has encrypted starts with one of these.
const (
	ageMagic      = "age-encr"
	ageArmorMagic = "-----BEGIN AGE"
)

// openBackup opens a backup in a file, in object storage, or on standard input if name is "-". For a directory, it opens the
// newest cluster backup there.
func openBackup(ctx context.Context, a *app.App, name string) (*backupInput, error) {
	if err := checkBackupLocation(name); err != nil {
		return nil, err
	}
	file, name, err := openBackupFile(ctx, a, name)
	if err != nil {
		return nil, err
	}
	in := &backupInput{name: name, closers: []io.Closer{file}}
	// By default a pipe has no timeout, because ssh may be prompting for a password.
	if app.IsFlagSet(a.Cmd, "timeout") && !backup.IsS3URL(name) {
		file = backup.TimedReader(file, a.Global.Timeout)
		in.closers = append(in.closers, file)
	}
	content := bufio.NewReader(file)
	err = checkPlain(a, name, content)
	if err == nil {
		in.Reader, err = backup.NewReader(name, content)
	}
	if err != nil {
		in.Close()
		return nil, err
	}
	return in, nil
}

// checkPlain rejects a compressed or encrypted file. The error shows the command that decodes it.
func checkPlain(a *app.App, name string, content *bufio.Reader) error {
	head, err := content.Peek(len(ageArmorMagic))
	if err != nil && err != io.EOF {
		return fmt.Errorf("cannot read %s: %w", name, err)
	}
	command := a.Cmd.CommandPath()
	if a.Cmd.Flags().Lookup("from") != nil {
		command += " NAME --from"
	}
	if strings.HasPrefix(string(head), ageMagic) || string(head) == ageArmorMagic {
		return fmt.Errorf("%s is encrypted: run age -d -i KEY FILE | %s -", name, command)
	}
	for mark, program := range compressorsByMagic {
		if strings.HasPrefix(string(head), mark) {
			return fmt.Errorf("%s is compressed: run %s -dc FILE | %s -", name, program, command)
		}
	}
	return nil
}

func openBackupFile(ctx context.Context, a *app.App, name string) (in io.ReadCloser, called string, err error) {
	openNewest := func(newest string, err error) (io.ReadCloser, string, error) {
		if errors.As(err, new(*backup.LossError)) {
			return nil, "", fmt.Errorf("%w; give the name of one backup: see %s", err, shellcmd.Format("conch snapshot ls %s", name))
		}
		if err != nil {
			return nil, "", err
		}
		if newest == "" {
			return nil, "", app.UsageErrorf("%s is a directory: give the name of one backup in it, because none is a backup of all cells",
				name)
		}
		a.Notify("using %s, the newest backup of all cells", newest)
		return openBackupFile(ctx, a, newest)
	}
	if backup.IsS3URL(name) {
		b, err := backup.OpenBucket(ctx, name, a.Getenv, backupStallTimeout(a))
		if err != nil {
			return nil, "", app.UsageErrorf("%v", err)
		}
		if b.IsSeries() {
			return openNewest(b.OpenSeries(0).NewestClusterBackup())
		}
		in, err := b.Open()
		return in, name, err
	}
	if name == "-" {
		if in, ok := a.In.(*os.File); ok && app.IsTerminal(in) {
			return nil, "", app.UsageErrorf("cannot read a backup from a terminal: give a file name, or redirect standard input")
		}
		return io.NopCloser(a.In), "standard input", nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return openNewest(backup.ReadSeries(name).NewestClusterBackup())
	}
	in, err = os.Open(name)
	return in, name, err
}

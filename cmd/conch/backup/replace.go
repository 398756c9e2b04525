package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
)

// RequireAllCells returns a Getter that fails if a cell is missing. It protects the existing backup called name from being
// replaced with an incomplete one.
func RequireAllCells(get Getter, name string) Getter {
	return func(out io.Writer) (Backup, error) {
		b, err := get(out)
		var problems []string
		for _, c := range b.Cells {
			if c.Missing {
				problems = append(problems, fmt.Sprintf("cell %s (%s)", c.Name, c.Problem))
			}
		}
		if err == nil && len(problems) > 0 {
			return Backup{}, fmt.Errorf(
				"%s was not replaced, because the new backup lacks %s: to back up the remaining cells, save to a new file or a directory",
				name, strings.Join(problems, ", "))
		}
		return b, err
	}
}

// supersedes reports whether the backup in next may replace the file in earlier. It may if that file is not a backup, or is an earlier
// state of the same data. If the lineage of either backup is unreadable, the result is false.
func supersedes(name string, next, earlier io.Reader) bool {
	var positions positionReader
	old, err := positions.read(name, earlier)
	if err != nil {
		return errors.As(err, new(*headerError))
	}
	newest, err := positions.read(name, next)
	hasSameCells := newest.Cell == old.Cell && (newest.AllCells || !old.AllCells)
	return err == nil && newest.Cluster == old.Cluster && hasSameCells && newest.position.Continues(old.position)
}

// asideName returns the name that the earlier file gets when b takes its place. The random number keeps two concurrent commands from
// choosing the same name.
func asideName(name string, b Backup) string {
	return fmt.Sprintf("%s.before-%s_%09d", name, b.Time.UTC().Format(timeLayout), rand.IntN(1_000_000_000))
}

// replaceFile renames temporary, which contains b, to b.File. It first moves aside a file there that b does not supersede, and returns
// that file's new name.
func replaceFile(b Backup, temporary string) (aside string, err error) {
	if mayReplaceFile(b.File, temporary) {
		return "", os.Rename(temporary, b.File)
	}
	aside = asideName(b.File, b)
	if err := os.Rename(b.File, aside); err != nil {
		return "", err
	}
	if err := os.Rename(temporary, b.File); err != nil {
		return "", errors.Join(err, os.Rename(aside, b.File))
	}
	return aside, nil
}

// mayReplaceFile reports whether file is missing, or is superseded by the backup in temporary. An unreadable file must stay, because it
// may be the last good backup.
func mayReplaceFile(file, temporary string) bool {
	earlier, err := os.Open(file)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer earlier.Close()
	next, err := os.Open(temporary)
	if err != nil {
		return false
	}
	defer next.Close()
	return supersedes(file, next, earlier)
}

// errReadDenied says that the credential may not read an object, which may or may not exist.
var errReadDenied = errors.New("permission to read the object is denied")

// copyEarlierObjectAside copies the bucket's object to a new key, unless the backup that starts with head supersedes it. The result is
// the URL of the copy, or empty if nothing was copied. The copy passes through this process, because a copy within the storage is
// limited to 5 GB, and shows no progress.
func (b *Bucket) copyEarlierObjectAside(ctx context.Context, next Backup, head []byte) (string, error) {
	name := b.urlOf(b.key)
	earlier, _, _, err := b.core.GetObject(ctx, b.bucket, b.key, minio.GetObjectOptions{})
	switch status := minio.ToErrorResponse(err).StatusCode; {
	case status == http.StatusNotFound:
		return "", nil
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		return "", errReadDenied
	case err != nil:
		return "", fmt.Errorf("cannot check the earlier backup: %w", err)
	}
	superseded := supersedes(name, bytes.NewReader(head), earlier)
	_ = earlier.Close() // closing an object that was only read cannot lose data
	if superseded {
		return "", nil
	}
	aside := asideName(name, next)
	if err := b.copyObject(ctx, b.keyOf(aside)); err != nil {
		return "", fmt.Errorf("the earlier backup stays, because the new one does not continue it, and copying it to %s failed: %w",
			aside, err)
	}
	return aside, nil
}

// copyObject copies the bucket's object to another key.
func (b *Bucket) copyObject(ctx context.Context, key string) error {
	content, _, _, err := b.core.GetObject(ctx, b.bucket, b.key, minio.GetObjectOptions{})
	if err != nil {
		return err
	}
	defer content.Close()
	abortErr, err := b.upload(ctx, key, content, func() error { return nil })
	return errors.Join(err, abortErr)
}

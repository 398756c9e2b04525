package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conch-lock/conch/coordinator"
)

// writeError says that a backup could not be written, and where.
type writeError struct {
	file string // the file or the directory of a Series; empty if the output is not a file
	err  error
}

func (e *writeError) Unwrap() error { return e.err }

func (e *writeError) Error() string {
	if e.file == "" {
		return fmt.Sprintf("cannot write the backup: %v", e.err)
	}
	if errors.Is(e.err, fs.ErrNotExist) {
		return fmt.Sprintf("cannot write %s: the directory %s does not exist", e.file, filepath.Dir(e.file))
	}
	cause := e.err // unwrap the error, so that the message omits the temporary file's name
	if path, ok := errors.AsType[*fs.PathError](cause); ok {
		cause = path.Err
	} else if link, ok := errors.AsType[*os.LinkError](cause); ok {
		cause = link.Err
	}
	return fmt.Sprintf("cannot write %s: %v", e.file, cause)
}

// errorRecordingWriter records a write error, which io.TeeReader would otherwise report as a read error.
type errorRecordingWriter struct {
	io.Writer
	err error
}

func (o *errorRecordingWriter) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if err != nil {
		o.err = err
	}
	return n, err
}

// copyChecked copies a backup to out, and verifies its checksums. name identifies the source in errors.
func copyChecked(name string, in io.Reader, out io.Writer) (Backup, error) {
	o := &errorRecordingWriter{Writer: out}
	info, size, err := coordinator.CheckBackup(name, io.TeeReader(in, o))
	if o.err != nil {
		err = &writeError{err: o.err}
	}
	return Backup{BackupInfo: info, Bytes: size}, err
}

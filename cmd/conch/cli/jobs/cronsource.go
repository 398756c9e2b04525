package jobs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/crontab"
)

// crontabVersion is what one read of a crontab's file or directory has found.
type crontabVersion struct {
	sources []crontabSource
	skipped []crontab.SkippedFile
}

// crontabSource is one file of a crontab.
type crontabSource struct {
	crontab.Source
	isPublic bool // all users may read the file
}

func (v crontabVersion) equals(other crontabVersion) bool {
	return slices.Equal(v.sources, other.sources) && slices.Equal(v.skipped, other.skipped)
}

// read returns the current version of the crontab.
func (f *crontabFile) read() (v crontabVersion, err error) {
	if f.path == "-" {
		source, err := f.readSource(f.path, f.app.In)
		return crontabVersion{sources: []crontabSource{source}}, readError(f.path, err)
	}
	info, err := os.Stat(f.path)
	if err != nil {
		return v, readError(f.path, err)
	}
	if !f.isRegular { // A later read must not change whether the lines have a user column.
		f.isRegular, f.isDirectory = info.Mode().IsRegular() || info.IsDir(), info.IsDir()
	}
	paths := []string{f.path}
	if f.isDirectory {
		if f.name == "" {
			return v, fmt.Errorf("%s is a directory, which needs --crontab-name NAME", f.path)
		}
		paths, v.skipped, err = crontab.ListDirectory(f.path)
	}
	if err == nil && f.name != "" {
		err = crontab.DefaultSystemCron().CheckNotShared(append(paths, f.path)...)
	}
	if err != nil {
		return v, fmt.Errorf("cannot use the crontab %s: %w", f.path, err)
	}
	size := 0
	for _, path := range paths {
		source, err := f.readFile(path)
		if err != nil {
			return v, readError(path, err)
		}
		v.sources, size = append(v.sources, source), size+len(source.Text)
		if f.isDirectory && size > crontab.MaxFileBytes {
			return v, fmt.Errorf("the files in %s have more than %d MiB: split the directory", f.path, crontab.MaxFileBytes>>20)
		}
	}
	return v, nil
}

func (f *crontabFile) readFile(path string) (crontabSource, error) {
	file, err := os.Open(path)
	if err != nil {
		return crontabSource{}, err
	}
	defer file.Close()
	source, errRead := f.readSource(path, file)
	info, err := file.Stat()
	source.isPublic = err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o004 != 0
	return source, errRead
}

func (f *crontabFile) readSource(path string, r io.Reader) (crontabSource, error) {
	text, err := crontab.Read(r)
	return crontabSource{Crontab: f.name, Path: path, Text: text, HasUserColumn: f.isDirectory}, err
}

// readError returns nil if err is nil.
func readError(path string, err error) error {
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot read the crontab %s: %w", path, err)
}

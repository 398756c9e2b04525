package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxListedLeftovers is how many names an error about leftover files shows.
const maxListedLeftovers = 10

// createTempDir creates the temporary directory of a step. Like /tmp, the directory is writable for all users.
//
// The name is short, because the path of a Unix socket has only about 100 bytes. The name is also the same in every run,
// unless it is taken, because go test reuses a result only if TMPDIR has not changed.
func createTempDir(repository, stepName string) (string, error) {
	hash := crc32.ChecksumIEEE([]byte(repository + " " + stepName))
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("t%08x", hash))
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, fs.ErrExist) {
		dir, err = os.MkdirTemp("", "t")
	}
	if err != nil {
		return "", fmt.Errorf("create a temporary directory: %w", err)
	}
	return dir, os.Chmod(dir, fs.ModeSticky|0o777)
}

// keepTempDir renames the temporary directory of a failed step, so that the next run can use the usual name. It returns the
// directory's path.
func keepTempDir(dir string) string {
	kept := dir + "-failed-" + rand.Text()[:6]
	if os.Rename(dir, kept) != nil {
		return dir
	}
	return kept
}

// removeTempDir removes the temporary directory of a step that has passed. It returns an error if the step left anything there.
func removeTempDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	err = os.RemoveAll(dir)
	if len(entries) == 0 {
		return err
	}
	var names []string
	for _, entry := range entries[:min(len(entries), maxListedLeftovers)] {
		names = append(names, entry.Name())
	}
	if more := len(entries) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return errors.Join(fmt.Errorf("left in its temporary directory: %s", strings.Join(names, ", ")), err)
}

package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// store is the batch directory.
type store struct{ dir string }

func (s store) inboxPath(name string) string { return filepath.Join(s.dir, "inbox", name) }
func (s store) donePath(name string) string  { return filepath.Join(s.dir, "done", name) }
func (s store) ledgerPath() string           { return filepath.Join(s.dir, "ledger.csv") }

func (s store) createDirs() error {
	return errors.Join(os.MkdirAll(s.inboxPath(""), 0o755), os.MkdirAll(s.donePath(""), 0o755))
}

// pendingFiles returns the names of the files in the inbox, sorted.
func (s store) pendingFiles() ([]string, error) { return listCSVFiles(s.inboxPath("")) }

// moveToDone moves a processed file to done/. Another runner may already have moved the file.
func (s store) moveToDone(name string) error {
	err := os.Rename(s.inboxPath(name), s.donePath(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// listCSVFiles returns the names of the CSV files in a directory, sorted.
func listCSVFiles(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".csv") {
			out = append(out, e.Name())
		}
	}
	return out, nil
}

// writeCSVAtomically writes a CSV file atomically. A reader sees either the old file or the new file, even after a crash.
func writeCSVAtomically(file string, lines [][]string) (err error) {
	f, err := os.CreateTemp(filepath.Dir(file), ".new-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
			err = fmt.Errorf("write %s: %w", file, err)
		}
	}()
	err = errors.Join(csv.NewWriter(f).WriteAll(lines), f.Chmod(0o644), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	if err := os.Rename(f.Name(), file); err != nil {
		return err
	}
	d, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

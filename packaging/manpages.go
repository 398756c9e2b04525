package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra/doc"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// writeManPages writes a man page for each command and the completion script for each shell, from the same texts as --help
// --long. All files have the commit's time, so that the same source gives the same packages.
func writeManPages(dir string, when time.Time) error {
	pages, completion := filepath.Join(dir, "man1"), filepath.Join(dir, "completion")
	for _, d := range []string{pages, completion} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	root := cli.New().Commands()
	root.DisableAutoGenTag = true
	if err := doc.GenManTree(root, &doc.GenManHeader{Date: &when, Section: "1", Source: "Conch", Manual: "Conch"}, pages); err != nil {
		return err
	}
	if err := stripBooleanDefaults(pages); err != nil {
		return err
	}
	if err := root.GenBashCompletionFileV2(filepath.Join(completion, "conch.bash"), true); err != nil {
		return err
	}
	if err := root.GenFishCompletionFile(filepath.Join(completion, "conch.fish"), true); err != nil {
		return err
	}
	if err := root.GenZshCompletionFile(filepath.Join(completion, "_conch")); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chtimes(path, when, when))
	})
}

// stripBooleanDefaults removes the value that cobra prints after each flag that takes no value.
func stripBooleanDefaults(dir string) error {
	pages, err := filepath.Glob(filepath.Join(dir, "*.1"))
	for _, page := range pages {
		text, failed := os.ReadFile(page)
		if failed == nil {
			failed = os.WriteFile(page, bytes.ReplaceAll(text, []byte("[=false]"), nil), 0o644)
		}
		err = errors.Join(err, failed)
	}
	return err
}

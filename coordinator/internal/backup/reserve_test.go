package backup

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

func TestRestoreOverwritesOnlyLeftoversOfInterruptedRestore(t *testing.T) {
	m := smallCell(t)
	file := backupFile(t, rowsOf(m), Describe(m, "conch", machine.DefaultCell, "n1"))
	unfinished := []string{raftnode.RestoringFile, lockFile, "cells/default/log/1", "uploads/1"}
	for _, tt := range []struct {
		name  string
		files []string
		want  error
	}{
		{"only the marker", unfinished[:1], nil},
		{"partial files", unfinished, nil},
		{"data without a marker", unfinished[1:], raftnode.ErrNotEmpty},
		{"a foreign file", append([]string{"notes"}, unfinished...), raftnode.ErrNotEmpty},
		{"an identity", append([]string{identityFile}, unfinished...), raftnode.ErrNotEmpty},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			for _, name := range tt.files {
				name = filepath.Join(dir, name)
				if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			b, err := ReadBackup("file", bytes.NewReader(file))
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			if _, err := b.Restore(RestoreConfig{DataDir: dir, Name: "n1", Peer: "127.0.0.1:1"}); !errors.Is(err, tt.want) {
				t.Fatalf("Restore into a directory with the files %q returned the error %v, want the error %v", tt.files, err, tt.want)
			}
			for _, name := range tt.files {
				if _, err := os.Stat(filepath.Join(dir, name)); name != lockFile && (err == nil) != (tt.want != nil) {
					t.Errorf("Stat of %s after the restore returned the error %v, want the file to be %s",
						name, err, map[bool]string{true: "kept", false: "removed"}[tt.want != nil])
				}
			}
		})
	}
}

func TestFailedRestoreLeavesNoFiles(t *testing.T) {
	cfg, failure := RestoreConfig{DataDir: filepath.Join(t.TempDir(), "data")}, errors.New("truncated")
	err := cfg.Reserve(func() error {
		if _, err := os.Stat(filepath.Join(cfg.DataDir, raftnode.RestoringFile)); err != nil {
			t.Errorf("Stat of the marker file during the restore returned the error %v, want the file to exist", err)
		}
		return errors.Join(failure, os.Mkdir(filepath.Join(cfg.DataDir, uploadsDir), 0o700))
	})
	if _, left := os.Stat(cfg.DataDir); !errors.Is(err, failure) || !errors.Is(left, fs.ErrNotExist) {
		t.Errorf("Reserve = %v, and Stat of the directory = %v, want the error %q and ErrNotExist", err, left, failure)
	}
}

package datadir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/raftnode/disk"
)

// CellsDir is the subdirectory of a data directory that has one directory for each cell.
const CellsDir = "cells"

// ResetFile is the name of the file that holds the credential of a new administrator until the next start.
const ResetFile = "new-administrator"

// resetDir returns the directory of a cell's ResetFile. For cells other than `default`, the file is removed with the replica, so
// it never applies to a later cell of the same name.
func resetDir(dataDir, cell string) string {
	if cell == machine.DefaultCell {
		return dataDir
	}
	return path.Join(dataDir, CellsDir, cell)
}

// ReadReset returns the credential that [WriteReset] left for a cell, or nil if no reset is pending.
func ReadReset(filesystem disk.FS, dataDir, cell string) (*rbac.Credential, error) {
	dir := resetDir(dataDir, cell)
	b, err := readSmall(filesystem, path.Join(dir, ResetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	c, text := &rbac.Credential{Identity: rbac.Administrator}, ""
	if err == nil {
		_, err = fmt.Sscanf(string(b), "%s %s\n", &c.ID, &text)
	}
	if err == nil {
		var n int
		n, err = hex.Decode(c.Hash[:], []byte(text[:min(len(text), 2*len(c.Hash))]))
		if err == nil && n != len(c.Hash) {
			err = errors.New("cannot reset authentication: the hash of the new access token is too short")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path.Join(dir, ResetFile), err)
	}
	return c, nil
}

// WriteReset leaves the ID and the hash of a new administrator's access token for the next start of a cell.
func WriteReset(filesystem disk.FS, dataDir, cell, id string, hash [32]byte) error {
	return ReplaceFile(filesystem, path.Join(resetDir(dataDir, cell), ResetFile), fmt.Appendf(nil, "%s %x\n", id, hash))
}

// RemoveReset durably removes the reset file of a cell.
func RemoveReset(filesystem disk.FS, dataDir, cell string) error {
	dir := resetDir(dataDir, cell)
	if err := filesystem.Remove(path.Join(dir, ResetFile)); err != nil {
		return err
	}
	return filesystem.SyncDir(dir)
}

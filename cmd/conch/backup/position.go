package backup

import (
	"bytes"
	"fmt"
	"io"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/raftnode/snapshot"
)

// storedBackup is the header of a backup in a Series, with the backup's place in the history of its first cell.
type storedBackup struct {
	Backup
	position lineage.Position
}

// headerError says that a readable file does not start like a backup.
type headerError struct{ error }

// scanKey identifies a backup whose lineage was read from its state.
type scanKey struct {
	name string
	info coordinator.BackupInfo
}

// maxScannedBackups limits positionReader.scanned.
const maxScannedBackups = 10_000

// positionReader reads the positions of backups. The zero value is ready to use.
type positionReader struct {
	// scanned has the lineages that older versions store only in the state, so that such a backup is read only once.
	scanned map[scanKey]lineage.Lineage
}

// readPosition opens a backup of the Series, and reads its position.
func (s *Series) readPosition(name string) (storedBackup, error) {
	f, err := s.open(name)
	if err != nil {
		return storedBackup{}, err
	}
	defer f.Close()
	return s.positions.read(name, f)
}

// read reads the header and the lineage of a backup. If only the lineage is unreadable, it returns the header with the error.
func (p *positionReader) read(name string, f io.Reader) (storedBackup, error) {
	in := &errorRecordingReader{Reader: f}
	b, content, err := openFirstCell(name, in)
	switch {
	case err != nil && in.err != nil:
		return storedBackup{}, fmt.Errorf("%s: %w", name, in.err)
	case err != nil:
		return storedBackup{}, &headerError{err}
	}
	b.File = name
	key := scanKey{name, b.BackupInfo}
	l, found := lineage.FromHeader(content)
	if !found {
		l, found = p.scanned[key]
	}
	if !found {
		l, err = lineage.FromState(content)
		if err != nil {
			return storedBackup{Backup: b}, err
		}
		if p.scanned == nil || len(p.scanned) >= maxScannedBackups {
			p.scanned = map[scanKey]lineage.Lineage{}
		}
		p.scanned[key] = l
	}
	return storedBackup{b, lineage.Position{Lineage: l, Time: b.Time, Revision: b.Revision, Token: b.Token}}, nil
}

// readBackupHeader reads the metadata at the start of a cell or cluster backup, without verifying the rest.
func readBackupHeader(name string, in io.Reader) (Backup, error) {
	b, _, err := openFirstCell(name, in)
	return b, err
}

// openFirstCell is like readBackupHeader, and also returns the content of the first cell in the file.
func openFirstCell(name string, in io.Reader) (Backup, *snapshot.Reader, error) {
	r, err := NewReader(name, in)
	if err != nil {
		return Backup{}, nil, err
	}
	in = r.frames.in
	if r.AllCells {
		in = &cellReader{frames: r.frames}
	}
	var head bytes.Buffer
	info, err := coordinator.DescribeBackup(name, io.TeeReader(in, &head))
	if err != nil {
		return Backup{}, nil, err
	}
	content, err := snapshot.OpenBackup(name, io.MultiReader(&head, in))
	return Backup{BackupInfo: info, AllCells: r.AllCells}, content, err
}

// errorRecordingReader records a read error, so that an unreadable file can be told from a file that is not a backup.
type errorRecordingReader struct {
	io.Reader
	err error
}

func (r *errorRecordingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

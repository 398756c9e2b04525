package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/raftnode/snapshot"
)

// Reader reads the backup of one cell, or the backups in a cluster backup one after another.
type Reader struct {
	// AllCells is true for a cluster backup.
	AllCells bool
	// Cells is the manifest of a cluster backup. It is set once Next has reached the end of the file, unless the manifest is damaged.
	Cells []Cell

	frames  *frameReader
	intact  []coordinator.BackupInfo // the cells whose backups have been verified
	damage  error                    // the first damage that was found
	skipped []string                 // the damaged cells whose names were readable
	done    bool
}

// DamageError says that parts of a cluster backup are damaged. The backups of the other cells are usable.
type DamageError struct {
	// Damaged and Intact name the cells. If the manifest is damaged too, Damaged can be incomplete.
	Damaged, Intact []string

	first error
}

// Unwrap returns the error about the first damage that was found.
func (e *DamageError) Unwrap() error { return e.first }

// Error describes the damage, and names the intact cells.
func (e *DamageError) Error() string {
	list := func(names []string) string { return cmp.Or(strings.Join(names, ", "), "none") }
	if len(e.Damaged) == 0 {
		return fmt.Sprintf("%v (intact cells: %s)", e.first, list(e.Intact))
	}
	return fmt.Sprintf("%v (damaged cells: %s; intact cells: %s)", e.first, list(e.Damaged), list(e.Intact))
}

// NewReader returns a Reader, and detects whether in is a cluster backup or the backup of one cell.
func NewReader(name string, in io.Reader) (*Reader, error) {
	r := &Reader{frames: &frameReader{name: name, in: bufio.NewReader(in)}}
	head, err := r.frames.in.Peek(len(archiveMagic) + 1)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("cannot read %s: %w", name, err)
	}
	r.AllCells = err == nil && bytes.HasPrefix(head, []byte(archiveMagic))
	if !r.AllCells {
		return r, nil
	}
	if version := head[len(archiveMagic)]; version != archiveVersion {
		return nil, fmt.Errorf(
			"%s is a cluster backup of format version %d, but this binary reads version %d: use the binary that wrote it, or a newer one",
			name, version, archiveVersion)
	}
	r.frames.offset = int64(len(head))
	_, err = r.frames.in.Discard(len(head))
	return r, err
}

// Next loads the next intact backup of a cell that wanted accepts, and verifies the checksums of the backups before it. At the end of
// the file it returns io.EOF, or a [DamageError] if it has skipped damaged parts of a cluster backup. The caller closes the backup.
func (r *Reader) Next(wanted func(cell string) bool) (*coordinator.Backup, error) {
	for !r.done {
		var b *coordinator.Backup
		var err error
		switch {
		case !r.AllCells:
			r.done = true
			b, _, err = r.readCell(r.frames.in, wanted)
		case r.frames.atManifest():
			err = r.readManifest()
		default:
			b, err = r.readFramedCell(wanted)
		}
		if b != nil || err != nil {
			return b, err
		}
	}
	if r.damage != nil {
		return nil, r.damageError()
	}
	return nil, io.EOF
}

// Finish verifies the checksums of the rest of the file.
func (r *Reader) Finish() error {
	if _, err := r.Next(func(string) bool { return false }); err != io.EOF {
		return err
	}
	return nil
}

// readFramedCell reads the next cell of a cluster backup. It returns nil for a cell that is not wanted, was aborted, or is damaged.
func (r *Reader) readFramedCell(wanted func(cell string) bool) (*coordinator.Backup, error) {
	in := &cellReader{frames: r.frames}
	b, name, err := r.readCell(in, wanted)
	if err == nil {
		return b, nil
	}
	if in.err == nil || in.err == io.EOF {
		if !errors.As(err, new(*snapshot.CorruptError)) {
			return nil, err
		}
		r.recordDamage(err, name)
		_, _ = io.Copy(io.Discard, in) // the frames are probably intact; in.err says how they end
	}
	switch {
	case in.err == io.EOF:
		return nil, nil
	case in.err == errAborted:
		if len(r.intact) == 0 { // a writer never aborts the first cell
			r.recordDamage(errAborted, name)
		}
		return nil, nil
	}
	return nil, r.skipDamagedFrames(in.err, name)
}

// skipDamagedFrames continues after damage to the frames of the named cell. It returns err if that is an I/O error.
func (r *Reader) skipDamagedFrames(err error, cell string) error {
	if !errors.As(err, new(*corruptArchiveError)) {
		return err
	}
	r.recordDamage(err, cell)
	if err := r.frames.resynchronize(); err != io.EOF {
		return err
	}
	r.done = true
	return nil
}

// recordDamage records damage to a cell, whose name is empty if it is unknown.
func (r *Reader) recordDamage(err error, cell string) {
	r.damage = cmp.Or(r.damage, err)
	if cell != "" && !slices.Contains(r.skipped, cell) {
		r.skipped = append(r.skipped, cell)
	}
}

// readCell reads the backup of one cell to its end. b is nil for a cell that is not wanted.
func (r *Reader) readCell(in io.Reader, wanted func(cell string) bool) (b *coordinator.Backup, cell string, err error) {
	var head bytes.Buffer
	name := r.frames.name
	info, err := coordinator.DescribeBackup(name, io.TeeReader(in, &head))
	if err != nil {
		return nil, "", err
	}
	if r.AllCells {
		name = fmt.Sprintf("%s (cell %.80s)", name, info.Cell)
		isFirst := len(r.intact) == 0 && r.damage == nil
		if r.isIntact(info.Cell) || (isFirst && info.Cell != coordinator.DefaultCell) {
			return nil, "", r.frames.corruptError(fmt.Sprintf("cell %.80q is out of place", info.Cell))
		}
	}
	in = io.MultiReader(&head, in)
	if wanted(info.Cell) {
		b, err = coordinator.ReadBackup(name, in)
	} else {
		_, _, err = coordinator.CheckBackup(name, in)
	}
	if err == nil {
		r.intact = append(r.intact, info)
	}
	return b, info.Cell, err
}

func (r *Reader) isIntact(cell string) bool {
	return slices.ContainsFunc(r.intact, func(info coordinator.BackupInfo) bool { return info.Cell == cell })
}

// readManifest reads the last frame, and compares it with the backups that were found.
func (r *Reader) readManifest() error {
	cells, err := r.frames.readManifest()
	if err != nil {
		return r.skipDamagedFrames(err, "")
	}
	r.Cells, r.done = cells, true
	unlisted := r.intact
	for _, c := range cells {
		switch {
		case c.Missing:
		case len(unlisted) > 0 && unlisted[0].Cell == c.Name && unlisted[0].Revision == c.Revision:
			unlisted = unlisted[1:]
		default:
			r.recordDamage(r.frames.corruptError(fmt.Sprintf("it lists cell %.80q, but does not contain it", c.Name)), c.Name)
		}
	}
	if len(unlisted) > 0 || (len(r.intact) == 0 && r.damage == nil) {
		return r.frames.corruptError(fmt.Sprintf("it lists %d cells, which differ from the %d that it contains", len(cells), len(r.intact)))
	}
	switch _, err := r.frames.in.ReadByte(); err {
	case io.EOF:
	case nil:
		r.recordDamage(r.frames.corruptError("unexpected data after the end"), "")
	default:
		return fmt.Errorf("cannot read %s: %w", r.frames.name, err)
	}
	return nil
}

func (r *Reader) damageError() *DamageError {
	// A damaged attempt that the writer aborted can precede an intact retry.
	e := &DamageError{first: r.damage, Damaged: slices.DeleteFunc(slices.Clone(r.skipped), r.isIntact)}
	for _, info := range r.intact {
		e.Intact = append(e.Intact, info.Cell)
	}
	return e
}

package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// storedFile is a file in a store, which may or may not be a backup.
type storedFile struct {
	name  string
	bytes int64
}

// Entry describes one backup in a listing.
type Entry struct {
	File     string    `json:"file"`
	Time     time.Time `json:"time"`
	Cluster  string    `json:"cluster"`
	Bytes    int64     `json:"bytes"`
	AllCells bool      `json:"all_cells"`
	// Cells names the cells in the backup, and MissingCells the cells that a cluster backup could not save.
	Cells        []string `json:"cells"`
	MissingCells []string `json:"missing_cells,omitempty"`
	// BeforeLoss is true if the cluster or cell was recreated empty between this backup and its newest backup in the listing.
	BeforeLoss bool `json:"before_loss"`
	// Problem says why the other fields are incomplete.
	Problem string `json:"problem,omitempty"`

	stored *storedBackup // nil if the lineage is unknown
}

// List describes the backups in the directory or bucket, whatever their names, sorted by time. It does not verify them. An unreadable
// file is listed with a Problem, and so is a damaged file that is named like a backup.
func (s *Series) List() ([]Entry, error) {
	files, err := s.files()
	if err != nil {
		return nil, err
	}
	var list []Entry
	for _, f := range files {
		if e, isBackup := s.describe(f); isBackup {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b Entry) int { return a.Time.Compare(b.Time) })
	newest := map[[2]string]*storedBackup{} // by cluster and first cell
	for i, e := range slices.Backward(list) {
		if e.stored == nil {
			continue
		}
		key := [2]string{e.Cluster, e.stored.Cell}
		if newest[key] == nil {
			newest[key] = e.stored
		}
		list[i].BeforeLoss = !newest[key].position.Continues(e.stored.position)
	}
	return list, nil
}

func (s *Series) describe(f storedFile) (e Entry, isBackup bool) {
	n, namedLikeBackup := parseName(filepath.Base(f.name))
	e = Entry{File: f.name, Time: n.time, Bytes: f.bytes, Cells: []string{}}
	b, err := s.readPosition(f.name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.As(err, new(*headerError)) && !namedLikeBackup:
		return e, false
	case err != nil:
		e.Problem = err.Error()
	default:
		e.stored = &b
	}
	if b.File == "" {
		return e, true
	}
	e.Time, e.Cluster, e.AllCells = b.Time, b.Cluster, b.AllCells
	cells := []Cell{{Name: b.Cell}}
	if b.AllCells {
		cells, err = s.readManifestAtEnd(f)
		if err != nil {
			e.Problem = err.Error()
		}
	}
	for _, c := range cells {
		if c.Missing {
			e.MissingCells = append(e.MissingCells, c.Name)
		} else {
			e.Cells = append(e.Cells, c.Name)
		}
	}
	return e, true
}

// usualManifestBytes is enough for the manifest of hundreds of cells.
const usualManifestBytes = 64 << 10

// readManifestAtEnd reads the manifest of a cluster backup from the end of the file, so that a listing need not download the cells.
func (s *Series) readManifestAtEnd(f storedFile) ([]Cell, error) {
	for _, length := range []int64{usualManifestBytes, maxFrameBytes} {
		in, err := s.openAt(f.name, max(0, f.bytes-length))
		if err != nil {
			return nil, err
		}
		tail, err := io.ReadAll(io.LimitReader(in, length))
		if err := errors.Join(err, in.Close()); err != nil {
			return nil, fmt.Errorf("cannot read %s: %w", f.name, err)
		}
		start := max(0, bytes.LastIndex(tail, []byte(manifestStart)))
		if cells, ok := decodeManifest(tail[start:]); ok {
			return cells, nil
		}
	}
	return nil, fmt.Errorf("%s is truncated, or its list of cells is damaged: see conch snapshot verify", f.name)
}

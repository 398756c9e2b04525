package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/lineage"
)

// backupHistory saves hourly backups of a cluster that can be lost, restored and recovered.
type backupHistory struct {
	t       *testing.T
	series  *Series
	cluster *fakeCluster
	lost    []string // the last argument of OnLoss
}

func newBackupHistory(t *testing.T, s *Series) *backupHistory {
	h := &backupHistory{t: t, series: s, cluster: &fakeCluster{name: "conch", at: noon}}
	s.OnLoss = func(names []string) { h.lost = names }
	h.recreateCluster()
	return h
}

func (h *backupHistory) recreateCluster() {
	c := h.cluster
	c.lineage, c.revision = lineage.Lineage{Incarnation: c.lineage.Incarnation + 1, OldestEventMillis: c.at.UnixMilli() + 1}, 1
}

// restoreLineage simulates a restore: the cluster continues the data of an earlier lineage.
func (h *backupHistory) restoreLineage(from lineage.Lineage) {
	c := h.cluster
	c.lineage, c.revision = lineage.Lineage{Incarnation: c.lineage.Incarnation + 1, OldestEventMillis: from.OldestEventMillis}, 1<<40
}

func (h *backupHistory) saveBackups(count int) (files []string) {
	h.t.Helper()
	for range count {
		h.cluster.at = h.cluster.at.Add(time.Hour)
		h.cluster.revision += 10
		b, err := h.series.Add(h.cluster.clusterGetter())
		if err == nil {
			err = h.series.Prune(b)
		}
		if err != nil {
			h.t.Fatal(err)
		}
		files = append(files, b.File)
	}
	return files
}

// expectFiles checks that the series consists of the files in lost, which predate a data loss, and the files in current.
func (h *backupHistory) expectFiles(lost, current []string) {
	h.t.Helper()
	wantFiles(h.t, h.series, slices.Concat(lost, current)...)
	list, err := h.series.List()
	if err != nil || len(list) != len(lost)+len(current) {
		h.t.Fatalf("List = %+v, error %v, want %d backups and no error", list, err, len(lost)+len(current))
	}
	for _, e := range list {
		if e.BeforeLoss != slices.Contains(lost, e.File) {
			h.t.Errorf("%s: BeforeLoss is %t, want %t", e.File, e.BeforeLoss, !e.BeforeLoss)
		}
		if !slices.Equal(e.Cells, []string{"default", "a", "b"}) {
			h.t.Errorf("%s: the cells are %v, want default, a and b", e.File, e.Cells)
		}
		if e.Problem != "" {
			h.t.Errorf("List reports the problem %q for %s, want none", e.Problem, e.File)
		}
	}
	newest, err := h.series.NewestClusterBackup()
	if len(lost) == 0 {
		if err != nil || newest != current[len(current)-1] {
			h.t.Errorf("NewestClusterBackup = %s, error %v, want %s and no error", newest, err, current[len(current)-1])
		}
		return
	}
	var loss *LossError
	if !errors.As(err, &loss) || *loss != (LossError{Newest: current[len(current)-1], Older: lost[len(lost)-1]}) {
		h.t.Errorf("NewestClusterBackup = %q, error %v, want a LossError with the newest %s and the older %s",
			newest, err, current[len(current)-1], lost[len(lost)-1])
	}
	if !slices.Equal(h.lost, lost) {
		h.t.Errorf("OnLoss was called with the files %v, want %v", h.lost, lost)
	}
}

func testLoss(t *testing.T, s *Series) {
	h := newBackupHistory(t, s)
	old, first := h.saveBackups(3)[1:], h.cluster.lineage
	h.expectFiles(nil, old)

	h.recreateCluster()
	h.expectFiles(old, h.saveBackups(5)[3:]) // the empty cluster has overtaken the revisions of the lost cluster

	h.restoreLineage(h.cluster.lineage) // recovering the empty cluster brings no data back
	h.expectFiles(old, h.saveBackups(3)[1:])

	h.restoreLineage(first)
	h.cluster.revision *= 2
	h.expectFiles(nil, h.saveBackups(3)[1:])
}

func TestBackupsFromBeforeDataLossAreKept(t *testing.T) {
	s, _ := openSeries(t, 2)
	testLoss(t, s)
}

func TestDataLossIsDetectedWhenOnlyRevisionDecreases(t *testing.T) {
	s, _ := openSeries(t, 2)
	h := newBackupHistory(t, s)
	h.cluster.lineage = lineage.Lineage{}
	old := h.saveBackups(3)[1:]
	h.expectFiles(nil, old)
	h.cluster.revision = 0
	h.expectFiles(old, h.saveBackups(1))
}

// TestDataLossIsDetectedIfOlderBackupIsTruncatedOrHasOneCell checks older backups that are unreadable, or have only the default cell.
func TestDataLossIsDetectedIfOlderBackupIsTruncatedOrHasOneCell(t *testing.T) {
	for name, spoil := range map[string]func(h *backupHistory, file string) error{
		"unreadable": func(_ *backupHistory, file string) error { return os.Truncate(file, 3) },
		"default alone": func(h *backupHistory, file string) error {
			_, err := h.series.Add(h.cluster.cellGetter("default"))
			return errors.Join(err, os.Remove(file))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := openSeries(t, 9)
			h := newBackupHistory(t, s)
			if err := spoil(h, h.saveBackups(1)[0]); err != nil {
				t.Fatal(err)
			}
			want := h.saveBackups(1)[0]
			if got, err := s.NewestClusterBackup(); err != nil || got != want {
				t.Fatalf("NewestClusterBackup without a loss = %s, error %v, want %s and no error", got, err, want)
			}
			h.recreateCluster()
			if err := os.Remove(want); err != nil {
				t.Fatal(err)
			}
			h.saveBackups(1)
			if got, err := s.NewestClusterBackup(); !errors.As(err, new(*LossError)) {
				t.Errorf("NewestClusterBackup after a loss = %s, error %v, want a LossError", got, err)
			}
		})
	}
}

func TestListShowsTruncatedAndIncompleteBackups(t *testing.T) {
	s, add := openSeries(t, 9)
	c := &fakeCluster{name: "conch", at: noon}
	truncated := add(c.clusterGetter())
	dir := filepath.Dir(truncated)
	c.at, c.faults = noon.Add(time.Hour), map[string][]error{"a": {errCut, errCut, errCut}}
	add(c.clusterGetter())
	c.at = noon.Add(2 * time.Hour)
	_, err := Save(c.cellGetter("b"), filepath.Join(dir, "by-hand"))
	err = errors.Join(err, os.Truncate(truncated, 600), os.WriteFile(filepath.Join(dir, "notes"), []byte("mine"), 0o600))
	list, listErr := s.List()
	if err != nil {
		t.Fatalf("cannot prepare the files: %v", err)
	}
	if listErr != nil || len(list) != 3 {
		t.Fatalf("List = %+v, error %v, want 3 backups and no error", list, listErr)
	}
	e := list[0]
	if !strings.Contains(e.Problem, "is truncated") {
		t.Errorf("the truncated backup has the problem %q, want \"is truncated\" in it", e.Problem)
	}
	if e.Bytes != 600 {
		t.Errorf("the truncated backup has %d bytes, want 600", e.Bytes)
	}
	if e.Cluster != "conch" {
		t.Errorf("the truncated backup has the cluster %q, want conch", e.Cluster)
	}
	if !e.Time.Equal(noon) {
		t.Errorf("the truncated backup has the time %v, want %v", e.Time, noon)
	}
	if e := list[1]; !slices.Equal(e.Cells, []string{"default", "b"}) || !slices.Equal(e.MissingCells, []string{"a"}) {
		t.Errorf("the incomplete backup has the cells %v and lacks %v, want [default b] and [a]", e.Cells, e.MissingCells)
	}
	e = list[2]
	if filepath.Base(e.File) != "by-hand" {
		t.Errorf("the last backup is %s, want the file by-hand", e.File)
	}
	if !slices.Equal(e.Cells, []string{"b"}) {
		t.Errorf("the backup of cell b has the cells %v, want only b", e.Cells)
	}
	if e.AllCells {
		t.Error("the backup of cell b is listed with AllCells = true, want false")
	}
}

// TestBackupsMovedInFromAnotherDirectoryAreOrderedByTime checks how backups that an operator has copied into the directory are ordered
// among the other backups.
func TestBackupsMovedInFromAnotherDirectoryAreOrderedByTime(t *testing.T) {
	s, _ := openSeries(t, 3)
	elsewhere, _ := openSeries(t, 3)
	h := newBackupHistory(t, s)
	saveElsewhere := func() string {
		h.series = elsewhere
		from := h.saveBackups(1)[0]
		h.series = s
		return from
	}
	older, own, newer := saveElsewhere(), h.saveBackups(1)[0], saveElsewhere()
	for _, name := range []*string{&older, &newer} {
		to := filepath.Join(filepath.Dir(own), filepath.Base(*name))
		if err := os.Rename(*name, to); err != nil {
			t.Fatal(err)
		}
		*name = to
	}
	h.expectFiles(nil, []string{older, own, newer})
	h.expectFiles(nil, append([]string{newer}, h.saveBackups(2)...))
}

package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/lineage"
)

// history saves hourly backups of a cluster that can be lost, restored and recovered.
type history struct {
	t       *testing.T
	series  *Series
	cluster *fakeCluster
	lost    []string // the last argument of OnLoss
}

func newHistory(t *testing.T, s *Series) *history {
	h := &history{t: t, series: s, cluster: &fakeCluster{name: "conch", at: noon}}
	s.OnLoss = func(names []string) { h.lost = names }
	h.recreate()
	return h
}

func (h *history) recreate() {
	c := h.cluster
	c.lineage, c.revision = lineage.Lineage{Incarnation: c.lineage.Incarnation + 1, OldestEventMillis: c.at.UnixMilli() + 1}, 1
}

// restore continues the data of an earlier lineage.
func (h *history) restore(from lineage.Lineage) {
	c := h.cluster
	c.lineage, c.revision = lineage.Lineage{Incarnation: c.lineage.Incarnation + 1, OldestEventMillis: from.OldestEventMillis}, 1<<40
}

func (h *history) save(count int) (files []string) {
	h.t.Helper()
	for range count {
		h.cluster.at = h.cluster.at.Add(time.Hour)
		h.cluster.revision += 10
		b, err := h.series.Add(h.cluster.all())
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

// want checks the files of the series, of which lost are from before a loss.
func (h *history) want(lost, current []string) {
	h.t.Helper()
	wantFiles(h.t, h.series, slices.Concat(lost, current)...)
	list, err := h.series.List()
	if err != nil || len(list) != len(lost)+len(current) {
		h.t.Fatalf("listed %+v, %v", list, err)
	}
	for _, e := range list {
		if e.BeforeLoss != slices.Contains(lost, e.File) || !slices.Equal(e.Cells, []string{"default", "a", "b"}) || e.Problem != "" {
			h.t.Errorf("listed %+v", e)
		}
	}
	newest, err := h.series.NewestClusterBackup()
	if len(lost) == 0 {
		if err != nil || newest != current[len(current)-1] {
			h.t.Errorf("the newest backup is %s, %v", newest, err)
		}
		return
	}
	var loss *LossError
	if !errors.As(err, &loss) || *loss != (LossError{Newest: current[len(current)-1], Older: lost[len(lost)-1]}) {
		h.t.Errorf("the newest backup is %q, %v", newest, err)
	}
	if !slices.Equal(h.lost, lost) {
		h.t.Errorf("OnLoss got %v, want %v", h.lost, lost)
	}
}

func testLoss(t *testing.T, s *Series) {
	h := newHistory(t, s)
	old, first := h.save(3)[1:], h.cluster.lineage
	h.want(nil, old)

	h.recreate()
	h.want(old, h.save(5)[3:]) // the empty cluster has overtaken the revisions of the lost cluster

	h.restore(h.cluster.lineage) // recovering the empty cluster brings no data back
	h.want(old, h.save(3)[1:])

	h.restore(first)
	h.cluster.revision *= 2
	h.want(nil, h.save(3)[1:])
}

func TestLoss(t *testing.T) {
	s, _ := openSeries(t, 2)
	testLoss(t, s)
}

func TestLossWithoutIncarnation(t *testing.T) {
	s, _ := openSeries(t, 2)
	h := newHistory(t, s)
	h.cluster.lineage = lineage.Lineage{}
	old := h.save(3)[1:]
	h.want(nil, old)
	h.cluster.revision = 0
	h.want(old, h.save(1))
}

// TestLossBeforeOtherBackups checks older backups that are unreadable, or have only the default cell.
func TestLossBeforeOtherBackups(t *testing.T) {
	for name, spoil := range map[string]func(h *history, file string) error{
		"unreadable": func(_ *history, file string) error { return os.Truncate(file, 3) },
		"default alone": func(h *history, file string) error {
			_, err := h.series.Add(h.cluster.one("default"))
			return errors.Join(err, os.Remove(file))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := openSeries(t, 9)
			h := newHistory(t, s)
			if err := spoil(h, h.save(1)[0]); err != nil {
				t.Fatal(err)
			}
			want := h.save(1)[0]
			if got, err := s.NewestClusterBackup(); err != nil || got != want {
				t.Fatalf("without a loss: got %s, %v", got, err)
			}
			h.recreate()
			if err := os.Remove(want); err != nil {
				t.Fatal(err)
			}
			h.save(1)
			if got, err := s.NewestClusterBackup(); !errors.As(err, new(*LossError)) {
				t.Errorf("after a loss: got %s, %v", got, err)
			}
		})
	}
}

func TestListOddFiles(t *testing.T) {
	s, add := openSeries(t, 9)
	c := &fakeCluster{name: "conch", at: noon}
	truncated := add(c.all())
	dir := filepath.Dir(truncated)
	c.at, c.faults = noon.Add(time.Hour), map[string][]error{"a": {errCut, errCut, errCut}}
	add(c.all())
	c.at = noon.Add(2 * time.Hour)
	_, err := Save(c.one("b"), filepath.Join(dir, "by-hand"))
	err = errors.Join(err, os.Truncate(truncated, 600), os.WriteFile(filepath.Join(dir, "notes"), []byte("mine"), 0o600))
	list, listErr := s.List()
	if err != nil || listErr != nil || len(list) != 3 {
		t.Fatalf("listed %+v, %v, %v", list, err, listErr)
	}
	if e := list[0]; !strings.Contains(e.Problem, "is truncated") || e.Bytes != 600 || e.Cluster != "conch" || !e.Time.Equal(noon) {
		t.Errorf("the truncated backup: %+v", e)
	}
	if e := list[1]; !slices.Equal(e.Cells, []string{"default", "b"}) || !slices.Equal(e.MissingCells, []string{"a"}) {
		t.Errorf("the incomplete backup: %+v", e)
	}
	if e := list[2]; filepath.Base(e.File) != "by-hand" || !slices.Equal(e.Cells, []string{"b"}) || e.AllCells {
		t.Errorf("the backup of one cell: %+v", e)
	}
}

// TestCopiedBackups checks the place of backups that an operator has copied into the directory.
func TestCopiedBackups(t *testing.T) {
	s, _ := openSeries(t, 3)
	elsewhere, _ := openSeries(t, 3)
	h := newHistory(t, s)
	saveElsewhere := func() string {
		h.series = elsewhere
		from := h.save(1)[0]
		h.series = s
		return from
	}
	older, own, newer := saveElsewhere(), h.save(1)[0], saveElsewhere()
	for _, name := range []*string{&older, &newer} {
		to := filepath.Join(filepath.Dir(own), filepath.Base(*name))
		if err := os.Rename(*name, to); err != nil {
			t.Fatal(err)
		}
		*name = to
	}
	h.want(nil, []string{older, own, newer})
	h.want(nil, append([]string{newer}, h.save(2)...))
}

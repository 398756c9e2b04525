package backup

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/lineage"
)

// testFixedName saves to one name while the cluster loses its data. location lists the directory or prefix of that name.
func testFixedName(t *testing.T, save func(Getter) (Backup, error), location *Series) {
	h := newBackupHistory(t, location)
	c := h.cluster
	want := map[string]time.Time{} // the time of the backup in each file
	for _, step := range []struct {
		name   string
		change func()
		moves  bool
	}{
		{"first backup", func() {}, false},
		{"later backup", func() {}, false},
		{"restored cluster", func() { h.restoreLineage(c.lineage) }, false},
		{"recreated cluster", h.recreateCluster, true},
		{"later backup of the recreated cluster", func() {}, false},
		{"second loss", h.recreateCluster, true},
		{"another cluster", func() { c.name = "other" }, true},
	} {
		step.change()
		c.at = c.at.Add(time.Hour)
		b, err := save(c.clusterGetter())
		if err != nil {
			t.Fatalf("%s: Save failed: %v", step.name, err)
		}
		if (b.EarlierFile != "") != step.moves {
			t.Fatalf("%s: EarlierFile is %q, want a moved file: %t", step.name, b.EarlierFile, step.moves)
		}
		if step.moves {
			want[b.EarlierFile] = want[b.File]
		}
		want[b.File] = c.at
	}
	list, err := location.List()
	if err != nil || len(list) != len(want) {
		t.Fatalf("List = %+v, error %v, want the files %v", list, err, want)
	}
	for _, e := range list {
		if !e.Time.Equal(want[e.File]) || e.Problem != "" {
			t.Errorf("%s has the time %v and the problem %q, want an intact backup of %v", e.File, e.Time, e.Problem, want[e.File])
		}
	}
}

func TestFileFromBeforeDataLossIsMovedAside(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "conch.snapshot")
	if err := os.WriteFile(file, nil, 0o600); err != nil { // an empty file, as from mktemp, is replaced
		t.Fatal(err)
	}
	testFixedName(t, func(get Getter) (Backup, error) { return Save(get, file) }, ReadSeries(dir))
}

func TestBackupOfOneCellDoesNotReplaceBackupOfAllCells(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.snapshot")
	c := newBackupHistory(t, ReadSeries(filepath.Dir(file))).cluster
	for _, step := range []struct {
		name  string
		get   Getter
		moves bool
	}{
		{"one cell", c.cellGetter("default"), false},
		{"all cells after one cell", c.clusterGetter(), false},
		{"one cell after all cells", c.cellGetter("default"), true},
		{"one cell again", c.cellGetter("default"), false},
	} {
		c.at = c.at.Add(time.Hour)
		b, err := Save(step.get, file)
		if err != nil || (b.EarlierFile != "") != step.moves {
			t.Errorf("%s: EarlierFile is %q with the error %v, want a moved file: %t", step.name, b.EarlierFile, err, step.moves)
		}
	}
}

func TestSeriesWithoutLimitRemovesNothing(t *testing.T) {
	s, _ := openSeries(t, 0)
	h := newBackupHistory(t, s)
	h.expectFiles(nil, h.saveBackups(3))
}

func TestWriteOnlyCredentialSavesToFixedNameAndPrefix(t *testing.T) {
	s := &fakeS3{deny: func(r *http.Request) bool { return r.Method != http.MethodPost && r.Method != http.MethodPut }}
	get := (&fakeCluster{at: noon}).clusterGetter()
	fixed := s.openBucket(t.Context(), t, "s3://backups/one")
	if b, err := fixed.Save(get); err != nil || !b.EarlierUnchecked {
		t.Errorf("Save returned EarlierUnchecked = %t and the error %v, want true and no error", b.EarlierUnchecked, err)
	}
	if !fixed.MayExist() {
		t.Error("MayExist = false for an object that the credential may not read, want true")
	}
	series := s.openBucket(t.Context(), t, "s3://backups/").OpenSeries(0)
	b, err := series.Add(get)
	if err == nil {
		err = series.Prune(b)
	}
	if err != nil {
		t.Errorf("saving to a prefix without a limit returned %v, want no error", err)
	}
}

func TestObjectFromBeforeDataLossStaysIfItCannotBeCopied(t *testing.T) {
	s := &fakeS3{deny: func(r *http.Request) bool { return r.URL.Path != "/backups/one" }}
	bucket := s.openBucket(t.Context(), t, "s3://backups/one")
	c := &fakeCluster{at: noon, lineage: lineage.Lineage{Incarnation: 1}}
	if _, err := bucket.Save(c.clusterGetter()); err != nil {
		t.Fatal(err)
	}
	earlier := readBackup(t, bucket)
	c.lineage.Incarnation++
	if _, err := bucket.Save(c.clusterGetter()); err == nil || !strings.Contains(err.Error(), "the earlier backup stays") {
		t.Errorf("Save after a loss returned %v, want \"the earlier backup stays\"", err)
	}
	if !bytes.Equal(readBackup(t, bucket), earlier) {
		t.Error("the backup from before the loss was replaced, want it unchanged")
	}
}

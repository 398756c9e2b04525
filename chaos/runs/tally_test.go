package runs_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/chaos/runs"
)

// TestMergedReportsSumCountsAndListMissingFaults checks that the reports of two layers add up, and that faults and cases missing from
// both are listed.
func TestMergedReportsSumCountsAndListMissingFaults(t *testing.T) {
	dir := t.TempDir()
	sum := runs.New()
	for name, one := range map[string]*runs.Tally{
		"a": {
			Faults: map[string]uint64{"kill": 2, "split": 0, "ring": 0},
			Judged: map[string]uint64{"answers": 4, "beliefs": 0},
			Counts: map[string]uint64{runs.Checked: 5},
			Active: 1.5,
		},
		"b": {
			Faults: map[string]uint64{"kill": 1, "ring": 4},
			Vain:   map[string]uint64{"split": 3},
			Counts: map[string]uint64{runs.Checked: 7, runs.Crashes: 1},
			Active: 2,
		},
	} {
		file := filepath.Join(dir, name)
		if err := one.Write(file); err != nil {
			t.Fatal(err)
		}
		read, err := runs.Read(file)
		if err != nil {
			t.Fatal(err)
		}
		sum.Add(read)
	}
	sum.Add(nil)
	for _, c := range []struct {
		what      string
		got, want uint64
	}{
		{"faults", sum.TotalFaults(), 7},
		{"kinds of faults", sum.FaultKinds(), 2},
		{"kills", sum.Faults["kill"], 3},
		{"splits without an effect", sum.Vain["split"], 3},
		{"checked operations", sum.Counts[runs.Checked], 12},
		{"crashes", sum.Counts[runs.Crashes], 1},
	} {
		if c.got != c.want {
			t.Errorf("the merged report has %d %s, want %d", c.got, c.what, c.want)
		}
	}
	if sum.Active != 3.5 {
		t.Errorf("the merged report has Active = %v, want 3.5", sum.Active)
	}
	if got := sum.MissingFaults(); !slices.Equal(got, []string{"split"}) {
		t.Errorf("MissingFaults = %q, want only split", got)
	}
	if got := sum.MissingCases(); !slices.Equal(got, []string{"beliefs"}) {
		t.Errorf("MissingCases = %q, want only beliefs", got)
	}
	if _, err := runs.Read(filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Read of a missing file returned %v, want %v", err, os.ErrNotExist)
	}
}

// TestCheckWritableRejectsBadPathsAndChangesNoFile checks that an unwritable file is detected in advance, and that the check neither
// creates nor changes a file.
func TestCheckWritableRejectsBadPathsAndChangesNoFile(t *testing.T) {
	dir := t.TempDir()
	for file, want := range map[string]error{dir: syscall.EISDIR, filepath.Join(dir, "none", "x"): os.ErrNotExist} {
		if err := runs.CheckWritable(file); !errors.Is(err, want) {
			t.Errorf("CheckWritable(%q) returned %v, want %v", file, err, want)
		}
	}
	there := filepath.Join(dir, "there")
	if err := os.WriteFile(there, []byte("of the run before"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{there, filepath.Join(dir, "new"), os.DevNull} {
		if err := runs.CheckWritable(file); err != nil {
			t.Error(err)
		}
	}
	if b, err := os.ReadFile(there); string(b) != "of the run before" {
		t.Errorf("reading the existing file after CheckWritable returned %q and the error %v, want %q", b, err, "of the run before")
	}
	if left, err := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("reading the directory after CheckWritable returned the entries %v and the error %v, want only the existing file",
			left, err)
	}
}

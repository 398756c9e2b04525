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

// TestTally checks that the reports of two layers add up, and that faults and cases missing from both are listed.
func TestTally(t *testing.T) {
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
	if sum.TotalFaults() != 7 || sum.Faults["kill"] != 3 || sum.Vain["split"] != 3 || sum.Counts[runs.Checked] != 12 ||
		sum.Counts[runs.Crashes] != 1 || sum.Active != 3.5 {
		t.Errorf("%+v", sum)
	}
	never := sum.MissingFaults()
	if !slices.Equal(never, []string{"split"}) || !slices.Equal(sum.MissingCases(), []string{"beliefs"}) || sum.FaultKinds() != 2 {
		t.Errorf("never: %q; faults of %d kinds", never, sum.FaultKinds())
	}
	if _, err := runs.Read(filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file: got the error %v", err)
	}
}

// TestWritable checks that an unwritable file is detected in advance, and that the check neither creates nor changes a file.
func TestWritable(t *testing.T) {
	dir := t.TempDir()
	for file, want := range map[string]error{dir: syscall.EISDIR, filepath.Join(dir, "none", "x"): os.ErrNotExist} {
		if err := runs.CheckWritable(file); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", file, err, want)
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
		t.Errorf("it has become %q, %v", b, err)
	}
	if left, err := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("it left %v, %v", left, err)
	}
}

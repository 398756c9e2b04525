package backup

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

// TestUndamagedCellsOfCorruptBackupStayReadable damages every position of a cluster backup. Each cell whose own bytes are untouched
// must stay readable.
func TestUndamagedCellsOfCorruptBackupStayReadable(t *testing.T) {
	file := sampleArchive(t)
	cells := []string{"default", "a", "b"}
	var starts []int // the offsets of each cell and of the manifest
	for i := frameHeaderBytes; i < len(file); i++ {
		if bytes.HasPrefix(file[i:], []byte(cellMagic)) || bytes.HasPrefix(file[i:], []byte(manifestStart)) {
			starts = append(starts, i-frameHeaderBytes)
		}
	}
	if len(starts) != len(cells)+1 {
		t.Fatalf("the sample backup has parts at the offsets %v, want %d parts: the cells and the manifest", starts, len(cells)+1)
	}
	check := func(damaged []byte, from, to int) {
		t.Helper()
		_, err := readAll(damaged)
		var damage *DamageError
		if !errors.As(err, &damage) {
			t.Fatalf("reading with bytes %d to %d damaged returned %v, want a DamageError", from, to, err)
		}
		for i, name := range cells {
			touched := from < starts[i+1] && to > starts[i]
			if !touched && !slices.Contains(damage.Intact, name) {
				t.Fatalf("with bytes %d to %d damaged, the intact cells are %v, want the untouched cell %s among them (error: %v)",
					from, to, damage.Intact, name, err)
			}
			if to <= starts[len(cells)] && slices.Contains(damage.Intact, name) == slices.Contains(damage.Damaged, name) {
				t.Fatalf("with bytes %d to %d damaged, the intact cells are %v and the damaged cells %v, want %s in exactly one list",
					from, to, damage.Intact, damage.Damaged, name)
			}
		}
	}
	for i := starts[0]; i < len(file); i++ {
		check(file[:i], i, len(file))
		for _, flip := range []byte{1, 0x80, frameEnd ^ frameAbort, frameData ^ frameManifest} {
			damaged := bytes.Clone(file)
			damaged[i] ^= flip
			check(damaged, i, i+1)
		}
		zeroed, end := bytes.Clone(file), min(i+64, len(file))
		clear(zeroed[i:end])
		if !bytes.Equal(zeroed, file) {
			check(zeroed, i, end)
		}
	}
}

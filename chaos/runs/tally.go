package runs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
)

// These are the keys of Tally.Counts.
const (
	// Checked counts client operations whose responses were checked against the cell's order of execution.
	Checked = "operations checked against the order of the cell"
	// PowerCuts counts real file systems that lost their unsynced data.
	PowerCuts = "power cuts of real file systems"
	// Crashes counts nodes whose in-memory disks lost their unsynced data.
	Crashes = "power cuts in memory"
	// Corruptions counts how often the files of a node were corrupted.
	Corruptions = "damages of files"
	// Executions counts the inputs that fuzz targets ran.
	Executions = "inputs of fuzz targets"
	// Seeds counts runs of the simulation.
	Seeds = "seeds in virtual time"
)

// Tally records the faults, checks and violations of a run. It is the format of the JSON report.
type Tally struct {
	Faults map[string]uint64 // Faults that took effect, by kind. A count of 0 marks a possible fault that never occurred.
	Vain   map[string]uint64 // Faults that were tried without effect, by kind.
	Judged map[string]uint64 // Checked cases and reached situations, by kind. A count of 0 marks a kind that never occurred.
	Counts map[string]uint64 // Other counters, by name.
	Active float64           // Seconds of real time in which faults were injected.
	Found  []Violation
}

// Violation is a broken guarantee, with the commands that reproduce the failure.
type Violation struct {
	Property string
	What     string
	Replay   string // The command for the smallest run that shows the violation.
	Full     string // The command for the original run, if that run differs.
}

// New returns an empty tally.
func New() *Tally {
	return &Tally{Faults: map[string]uint64{}, Vain: map[string]uint64{}, Judged: map[string]uint64{}, Counts: map[string]uint64{}}
}

// Add adds the counts and violations of o, which may be nil.
func (t *Tally) Add(o *Tally) {
	if o == nil {
		return
	}
	for _, pair := range [][2]map[string]uint64{{t.Faults, o.Faults}, {t.Vain, o.Vain}, {t.Judged, o.Judged}, {t.Counts, o.Counts}} {
		for k, n := range pair[1] {
			pair[0][k] += n
		}
	}
	t.Active += o.Active
	t.Found = append(t.Found, o.Found...)
}

// TotalFaults returns the number of faults that took effect.
func (t *Tally) TotalFaults() (n uint64) {
	for _, of := range t.Faults {
		n += of
	}
	return n
}

// FaultKinds returns the number of kinds of faults that took effect.
func (t *Tally) FaultKinds() (n uint64) {
	for _, of := range t.Faults {
		n += min(of, 1)
	}
	return n
}

// MissingFaults returns the kinds of possible faults that never took effect.
func (t *Tally) MissingFaults() []string { return zeroKeys(t.Faults) }

// MissingCases returns the kinds of cases and situations that never occurred.
func (t *Tally) MissingCases() []string { return zeroKeys(t.Judged) }

func zeroKeys(counts map[string]uint64) (out []string) {
	for _, k := range slices.Sorted(maps.Keys(counts)) {
		if counts[k] == 0 {
			out = append(out, k)
		}
	}
	return out
}

// Print writes the tally as text.
func (t *Tally) Print(w io.Writer) {
	for _, part := range []struct {
		what   string
		counts map[string]uint64
	}{{"counted", t.Counts}, {"faults that took effect", t.Faults}, {"faults without effect", t.Vain}, {"cases checked", t.Judged}} {
		if len(part.counts) == 0 {
			continue
		}
		fmt.Fprintf(w, "%s:\n", part.what)
		for _, k := range slices.Sorted(maps.Keys(part.counts)) {
			fmt.Fprintf(w, "%12d  %s\n", part.counts[k], k)
		}
	}
	for i, v := range t.Found {
		fmt.Fprintf(w, "VIOLATION %s: %s\n", v.Property, v.What)
		if last := i == len(t.Found)-1; last || t.Found[i+1].Replay != v.Replay {
			fmt.Fprintf(w, "    repeat: %s\n", v.Replay)
		}
		if v.Full != "" && v.Full != v.Replay {
			fmt.Fprintf(w, "    as found: %s\n", v.Full)
		}
	}
}

// Write writes the tally to a file as JSON.
func (t *Tally) Write(file string) error {
	b, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

// CheckWritable returns an error if the file cannot be written, so that a run can fail before it starts. It neither changes an
// existing file nor leaves a new file behind.
func CheckWritable(file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err == nil {
		return errors.Join(f.Close(), os.Remove(file))
	}
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil // Opening a pipe or a device may have side effects.
	}
	f, err = os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return f.Close()
}

// Read reads a tally that [Tally.Write] wrote.
func Read(file string) (*Tally, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	t := New()
	if err := json.Unmarshal(b, t); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return t, nil
}

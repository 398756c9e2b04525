package witness

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestReplayingLogsOfReleasesGivesRecordedResults checks that the current state machine computes the same responses, events, state sizes
// and state hashes as the releases of every feature level. It compiles no release.
func TestReplayingLogsOfReleasesGivesRecordedResults(t *testing.T) {
	tier.Require(t, tier.CI, "it hashes the state after each of thousands of entries")
	paths, err := filepath.Glob(filepath.Join(recordedDir, "levels*.gob.gz"))
	if err != nil {
		t.Fatal(err)
	}
	newest := fmt.Sprintf("-%d.gob.gz", released.Newest().Level)
	if !slices.ContainsFunc(paths, func(path string) bool { return strings.HasSuffix(path, newest) }) {
		t.Errorf("feature level %d has no recording: run go test ./chaos/released/witness -run %s -record",
			released.Newest().Level, comparisonTest)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".gob.gz"), func(t *testing.T) {
			r := readRecording(t, path)
			for _, log := range r.Logs {
				if err := replayLog(log, &r.Output); err != nil {
					t.Fatalf("the effect of an entry must never change, but the log of seed %d differs from the releases %v: %v",
						log.Seed, r.Releases, err)
				}
			}
		})
	}
}

// replayLog applies a recorded log to a new state machine, and returns the first difference from the recorded results.
func replayLog(log recordedLog, fields *outputField) error {
	limits := log.Limits.machineLimits()
	m := machine.New(limits)
	defer m.Close()
	for i, e := range log.Entries {
		if err := replayEntry(m, limits, e, termOf(i), fields); err != nil {
			return fmt.Errorf("entry %d at level %d: %w\nafter the operations %s", i+1, m.Level(), err, formatOps(decodeOps(e.Data)))
		}
	}
	return nil
}

func replayEntry(m *machine.Machine, limits machine.Limits, e recordedEntry, term uint64, fields *outputField) error {
	index, _ := m.Applied()
	if e.Backup != nil {
		index++ // A restore uses up one index.
		if err := m.Restore(bytes.NewReader(e.Backup), index, term); err != nil {
			return fmt.Errorf("the restored backup cannot be read: %w", err)
		}
	}
	directory := m.Directory()
	m.Begin()
	err := m.Apply(index+1, term, e.Data)
	out := m.Commit()
	switch {
	case e.Stops && errors.Is(err, record.ErrField):
		return nil
	case e.Stops:
		return fmt.Errorf("the releases stopped at an unknown field, and Apply returns %v today", err)
	case err != nil:
		return err
	}
	if fields.outputSum(hashOutput(out)) != e.OutputSum {
		return fmt.Errorf("the output differs, and is %.2000q today", fmt.Sprintf("%+v", out))
	}
	if got := m.Store().Bytes(); got != e.StateBytes {
		return fmt.Errorf("the state had %d bytes in the releases, and has %d today", e.StateBytes, got)
	}
	var snapshot []byte
	if e.Reloads {
		snapshot = readSnapshot(m.Snapshot())
		if err := m.Restore(bytes.NewReader(snapshot), index+1, term); err != nil {
			return fmt.Errorf("the snapshot cannot be read: %w", err)
		}
	}
	if stateSum(m, limits, directory, snapshot) != e.StateSum {
		return errors.New("the state, its snapshot or the first state of a new cell differs")
	}
	return nil
}

// decodeOps returns the operations of an entry that are not malformed.
func decodeOps(entry []byte) (ops []machine.Op) {
	_, rest, err := machine.ReadHeader(entry)
	for len(rest) > 0 && err == nil {
		var command []byte
		command, rest, err = machine.Split(rest)
		if c, err := machine.Decode(command); err == nil {
			ops = append(ops, c.Op)
		}
	}
	return ops
}

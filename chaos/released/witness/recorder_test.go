package witness

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
)

var shouldRecord = flag.Bool("record", false, "store the compared logs of the newest released feature level")

// maxRecordingBytes is the size up to which a file gets logs that add no situation.
const maxRecordingBytes = 210_000

// comparedLog is a random log on which the state machines have agreed.
type comparedLog struct {
	recordedLog
	met situations
}

// writeRecording stores the logs that are needed to keep every situation, and as many other logs as fit into the file.
func writeRecording(t *testing.T, level machine.Level, r *recording, logs []comparedLog) {
	path := filepath.Join(recordedDir, fmt.Sprintf("levels%d-%d.gob.gz", firstLevel, level))
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Stat of %s returned the error %v, want ErrNotExist: a recording must not change", path, err)
	}
	kept := situations{}
	var others []recordedLog
	for _, log := range logs {
		isNew := func(what string) bool { return kept[what] == 0 }
		if slices.ContainsFunc(slices.Collect(maps.Keys(log.met)), isNew) {
			kept.add(log.met)
			r.Logs = append(r.Logs, log.recordedLog)
		} else {
			others = append(others, log.recordedLog)
		}
	}
	content := r.encode(t)
	for _, log := range others {
		r.Logs = append(r.Logs, log)
		larger := r.encode(t)
		if len(larger) > maxRecordingBytes {
			break
		}
		content = larger
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

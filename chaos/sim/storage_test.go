package sim

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/raftnode/wal"
)

func TestCorruptionErrorsAreDistinguishedFromOtherStartErrors(t *testing.T) {
	for _, x := range []struct {
		err   error
		named bool
	}{
		{fmt.Errorf("open: %w", &wal.CorruptError{File: "1.wal"}), true},
		{fmt.Errorf("open: %w", &snapshot.CorruptError{File: "1.snap"}), true},
		{errors.New("the log of group 1 is missing: its votes and acknowledged entries are lost"), true},
		{errors.New("group 1 has no usable snapshot although its log begins at 5"), true},
		{errors.New("something is wrong"), false},
		{errors.New("wal: 1.wal cannot be read"), false},
		{fmt.Errorf("open: %w", syscall.EIO), false},
		{fmt.Errorf("open: %w", syscall.ENOSPC), false},
	} {
		if namesCorruptFile(x.err) != x.named {
			t.Errorf("namesCorruptFile(%q) = %v, want %v", x.err, !x.named, x.named)
		}
	}
}

// TestNodeStartFailureNotExplainedByCorruptFileIsAViolation checks that a node with corrupt data may refuse to start only if it names what
// is corrupt, and that a node with intact data may not refuse to start at all.
func TestNodeStartFailureNotExplainedByCorruptFileIsAViolation(t *testing.T) {
	for _, x := range []struct {
		what    string
		damaged bool
		err     error
	}{
		{"damaged, without a reason", true, errors.New("something is wrong")},
		{"not damaged, without a reason", false, errors.New("something is wrong")},
		{"not damaged, with a corruption error", false, &wal.CorruptError{File: "1.wal"}},
	} {
		w := &world{}
		n := w.newNode()
		n.corruptedSinceStart, n.mayHoldCorruption = x.damaged, x.damaged
		n.startFailed(x.err)
		if w.failed == nil || w.failed.Property != Damage {
			t.Errorf("%s: the failed start gives the violation %v, want a violation of %v", x.what, w.failed, Damage)
		}
	}
}

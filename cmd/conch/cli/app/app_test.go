package app

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestBlockedOutputWriteTimesOut checks that a failed node exits even if nobody reads its standard error.
func TestBlockedOutputWriteTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		defer pipe.Close()
		w := &TimeoutWriter{To: pipe}
		begin := time.Now()
		if _, err := w.Write([]byte("the disk is broken")); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a blocked write returned %v, want ErrDeadlineExceeded", err)
		}
		if took := time.Since(begin); took != outputWriteTimeout {
			t.Errorf("the blocked write took %v, want %v", took, outputWriteTimeout)
		}
		go io.Copy(io.Discard, reader)
		if n, err := w.Write([]byte("x")); n != 1 || err != nil {
			t.Errorf("Write with a reader = %d, error %v, want 1 and no error", n, err)
		}
	})
}

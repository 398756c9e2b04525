package backup

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestTimedReaderAndWriterFailOnStalledPipeButNotOnSlowPipe checks that a slow pipe is waited for, and that a stalled pipe times out.
func TestTimedReaderAndWriterFailOnStalledPipeButNotOnSlowPipe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		go func() {
			for range 3 {
				time.Sleep(4 * time.Second)
				_, _ = w.Write([]byte("x"))
			}
		}()
		got, err := io.ReadAll(TimedReader(r, 5*time.Second))
		if string(got) != "xxx" {
			t.Errorf("read %q from the slow pipe, want xxx", got)
		}
		if err == nil || err.Error() != "received no data for 5s" {
			t.Errorf("reading the stalled pipe returned %v, want \"received no data for 5s\"", err)
		}
		_ = w.Close()

		r, w = io.Pipe()
		go func() {
			for range 3 {
				time.Sleep(4 * time.Second)
				_, _ = io.CopyN(io.Discard, r, writeChunkBytes)
			}
		}()
		n, err := TimedWriter(w, 5*time.Second).Write(make([]byte, 4*writeChunkBytes))
		if n != 3*writeChunkBytes {
			t.Errorf("wrote %d bytes to the slow pipe, want %d", n, 3*writeChunkBytes)
		}
		if err == nil || !strings.Contains(err.Error(), "was not read for 5s") {
			t.Errorf("writing to the stalled pipe returned %v, want \"was not read for 5s\"", err)
		}
		_ = r.Close()

		var out bytes.Buffer
		want := strings.Repeat("backup", writeChunkBytes)
		if _, err := io.Copy(TimedWriter(&out, time.Second), TimedReader(strings.NewReader(want), time.Second)); err != nil ||
			out.String() != want {
			t.Errorf("the copy has %d bytes (equal to the input: %t) and the error %v, want the %d input bytes unchanged and no error",
				out.Len(), out.String() == want, err, len(want))
		}
	})
}

package backup

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// TestTimed checks that a slow pipe is waited for, and that a stalled pipe times out.
func TestTimed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		go func() {
			for range 3 {
				time.Sleep(4 * time.Second)
				_, _ = w.Write([]byte("x"))
			}
		}()
		got, err := io.ReadAll(TimedReader(r, 5*time.Second))
		if string(got) != "xxx" || err == nil || err.Error() != "received no data for 5s" {
			t.Errorf("read %q, %v", got, err)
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
		if n != 3*writeChunkBytes || err == nil || !strings.Contains(err.Error(), "was not read for 5s") {
			t.Errorf("wrote %d bytes, %v", n, err)
		}
		_ = r.Close()

		var out bytes.Buffer
		want := strings.Repeat("backup", writeChunkBytes)
		if _, err := io.Copy(TimedWriter(&out, time.Second), TimedReader(strings.NewReader(want), time.Second)); err != nil ||
			out.String() != want {
			t.Errorf("copied %d of %d bytes, %v", out.Len(), len(want), err)
		}
	})
}

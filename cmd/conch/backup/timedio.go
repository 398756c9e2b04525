package backup

import (
	"fmt"
	"io"
	"time"
)

// Not every operating system can interrupt a read or write on a pipe or file. The I/O therefore runs in a goroutine, which is
// abandoned if it hangs; the process exits soon afterwards.

// TimedReader returns a reader that fails if in delivers no data for timeout.
func TimedReader(in io.Reader, timeout time.Duration) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in)
		_ = w.CloseWithError(err) // CloseWithError never fails
	}()
	return &timedReader{r, w, timeout}
}

type timedReader struct {
	*io.PipeReader
	source  *io.PipeWriter
	timeout time.Duration
}

func (r *timedReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.timeout, func() { _ = r.source.CloseWithError(fmt.Errorf("received no data for %v", r.timeout)) }).Stop()
	return r.PipeReader.Read(p)
}

// TimedWriter returns a writer that fails if out accepts no data for timeout.
func TimedWriter(out io.Writer, timeout time.Duration) io.Writer {
	return &timedWriter{out: out, timeout: timeout}
}

type timedWriter struct {
	out     io.Writer
	timeout time.Duration
	err     error
}

// writeChunkBytes is the size of each write that must finish within the timeout.
const writeChunkBytes = 64 << 10

func (w *timedWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && w.err == nil {
		// Copy the chunk, because the goroutine may still use it after Write returns.
		piece := append([]byte(nil), p[n:min(len(p), n+writeChunkBytes)]...)
		written := make(chan error, 1)
		go func() {
			_, err := w.out.Write(piece)
			written <- err
		}()
		select {
		case w.err = <-written:
		case <-time.After(w.timeout):
			w.err = fmt.Errorf("the process that receives the backup has stalled: the output was not read for %v", w.timeout)
		}
		if w.err == nil {
			n += len(piece)
		}
	}
	return n, w.err
}

package backup

import (
	"fmt"
	"io"
	"time"
)

// A read or write of a pipe or a file cannot be interrupted on all systems. So a goroutine does it, and is left
// behind when it hangs: the process ends soon after.

// TimedReader reads from in, and fails when nothing comes for as long as patience.
func TimedReader(in io.Reader, patience time.Duration) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in)
		_ = w.CloseWithError(err) // it returns nil
	}()
	return &timedReader{r, w, patience}
}

type timedReader struct {
	*io.PipeReader
	source   *io.PipeWriter
	patience time.Duration
}

func (r *timedReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.patience, func() { _ = r.source.CloseWithError(fmt.Errorf("received no data for %v", r.patience)) }).Stop()
	return r.PipeReader.Read(p)
}

// TimedWriter writes to out, and fails when that takes nothing for as long as patience.
func TimedWriter(out io.Writer, patience time.Duration) io.Writer {
	return &timedWriter{out: out, patience: patience}
}

type timedWriter struct {
	out      io.Writer
	patience time.Duration
	stuck    error
}

// pieceBytes is how much has to be written in time.
const pieceBytes = 64 << 10

func (w *timedWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && w.stuck == nil {
		piece := append([]byte(nil), p[n:min(len(p), n+pieceBytes)]...) // the goroutine may outlive p
		written := make(chan error, 1)
		go func() {
			_, err := w.out.Write(piece)
			written <- err
		}()
		select {
		case w.stuck = <-written:
		case <-time.After(w.patience):
			w.stuck = fmt.Errorf("the process that receives the backup has stalled: the output was not read for %v", w.patience)
		}
		if w.stuck == nil {
			n += len(piece)
		}
	}
	return n, w.stuck
}

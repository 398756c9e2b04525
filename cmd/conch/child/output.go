//go:build unix

package child

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxPipeBytes is the most that a pipe can hold, so it limits what CMD has written but conch has not read when CMD exits.
const maxPipeBytes = 1 << 20

// commandOutput is the standard output and error of CMD. Each is either conch's own, or the pipe of a copier.
type commandOutput struct {
	stdout, stderr *os.File
	copiers        []*outputCopier
}

// openOutput starts the copiers that a Spec needs.
func openOutput(s *Spec) (*commandOutput, error) {
	o := &commandOutput{stdout: os.Stdout, stderr: os.Stderr}
	options, stdoutCopy, stderrCopy := s.Output, joinWriters(s.StdoutCopy, s.OutputCopy), joinWriters(s.StderrCopy, s.OutputCopy)
	var err error
	if stdoutCopy != nil || s.User.IsOther() || options.needsPipe(os.Stdout, "/dev/stdout") {
		o.stdout, err = o.startCopier(os.Stdout, options.Prefix, stdoutCopy)
		if err != nil {
			return nil, err
		}
		if s.StderrCopy == nil && isSameFile(os.Stdout, os.Stderr) {
			o.stderr = o.stdout // One pipe keeps the order between the two streams.
			return o, nil
		}
	}
	if stderrCopy != nil || s.User.IsOther() || options.needsPipe(os.Stderr, "/dev/stderr") {
		o.stderr, err = o.startCopier(os.Stderr, options.Prefix, stderrCopy)
		if err != nil {
			o.finish()
			return nil, err
		}
	}
	return o, nil
}

// joinWriters returns a writer that writes to those of a and b that are not nil. It returns nil if both are nil.
func joinWriters(a, b io.Writer) io.Writer {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return io.MultiWriter(a, b)
}

// needsPipe reports whether CMD must not inherit a stream of conch. path is the name under which CMD would open the stream.
func (o Output) needsPipe(stream *os.File, path string) bool {
	if o.Prefix != "" {
		return true
	}
	if !o.Reopenable {
		return false
	}
	info, err := stream.Stat()
	if err != nil || info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) == 0 {
		return true
	}
	return errors.Is(unix.Access(path, unix.W_OK), unix.EACCES) // The pipe or the terminal can belong to another user.
}

func isSameFile(a, b *os.File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// startCopier returns a pipe whose content is passed on to a stream of conch, and to tee unless that is nil.
func (o *commandOutput) startCopier(stream *os.File, prefix string, tee io.Writer) (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot create a pipe for the command's output: %w", err)
	}
	c := &outputCopier{
		reader: reader, writer: writer, stream: stream, tee: tee,
		lines: linePrefixer{to: stream, prefix: prefix}, done: make(chan struct{}),
	}
	go func() {
		defer close(c.done)
		_, _ = io.Copy(c, reader) // This ends with the pipe, or at the deadline that finish sets.
	}()
	o.copiers = append(o.copiers, c)
	return writer, nil
}

// finish returns when everything that CMD wrote has been passed on.
func (o *commandOutput) finish() {
	for _, c := range o.copiers {
		c.finish()
	}
}

// outputCopier passes the content of a pipe on to conch's standard output or error.
type outputCopier struct {
	reader, writer *os.File
	stream         *os.File     // conch's standard output or error
	lines          linePrefixer // writes to stream
	tee            io.Writer    // also gets the content, without prefixes; may be nil
	done           chan struct{}
}

// Write implements io.Writer. It never fails, so that CMD does not block if conch's stream is closed.
func (c *outputCopier) Write(p []byte) (int, error) {
	if c.tee != nil {
		_, _ = c.tee.Write(p)
	}
	return c.lines.Write(p)
}

// finish passes on what the pipe holds. It does not wait for the end of the pipe, which a process that outlives CMD may keep open.
// Such a process would die from SIGPIPE after conch's exit, so a relay takes over the pipe.
func (c *outputCopier) finish() {
	defer c.reader.Close()
	c.writer.Close()
	_ = c.reader.SetReadDeadline(time.Now())
	<-c.done
	ended := c.drain()
	c.lines.flush()
	if ended {
		return
	}
	if err := c.startRelay(); err != nil {
		fmt.Fprintf(os.Stderr, "conch: cannot pass on the output of the processes that the command left behind: %v\n", err)
	}
}

// drain passes on what is in the pipe without waiting for more. It reports whether no process can write to the pipe any more.
func (c *outputCopier) drain() (ended bool) {
	conn, err := c.reader.SyscallConn()
	if err != nil {
		return false
	}
	_ = conn.Control(func(fd uintptr) {
		buffer := make([]byte, 32<<10)
		for total := 0; total <= maxPipeBytes; {
			n, err := unix.Read(int(fd), buffer)
			if errors.Is(err, unix.EINTR) {
				continue
			}
			if n <= 0 {
				ended = err == nil
				return
			}
			_, _ = c.Write(buffer[:n])
			total += n
		}
	})
	return ended
}

// startRelay starts the conch binary again to copy the rest of the pipe. The relay keeps no directory in use, and has its own
// session, so that a terminal does not stop it.
func (c *outputCopier) startRelay() error {
	path, err := guardExecutable()
	if err != nil {
		return err
	}
	relay := &exec.Cmd{
		Path: path, Args: []string{"conch", relayArg, c.lines.prefix}, Env: []string{}, Dir: "/",
		Stdin: c.reader, Stdout: c.stream, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	startMu.Lock()
	defer startMu.Unlock()
	if err := relay.Start(); err != nil {
		return err
	}
	go relay.Wait() // This goroutine ends with the pipe or the process.
	return nil
}

// runRelay is the main function of a relay. It copies standard input to standard output until the last writer has closed the pipe.
// It ignores requests to stop, because a writer that gets the same signal may still report its own shutdown.
func runRelay(prefix string) {
	signal.Ignore(unix.SIGPIPE, unix.SIGHUP, unix.SIGINT, unix.SIGTERM)
	lines := &linePrefixer{to: os.Stdout, prefix: prefix}
	_, _ = io.Copy(lines, os.Stdin)
	lines.flush()
}

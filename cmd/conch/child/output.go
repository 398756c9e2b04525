//go:build unix

package child

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// maxPipeBytes is the most that a pipe can hold, so it limits what CMD has written but conch has not read when CMD exits.
const maxPipeBytes = 1 << 20

// stderrCopier gives CMD a pipe as its standard error, and passes the pipe's content on to conch's standard error and to a copy.
type stderrCopier struct {
	reader, writer *os.File
	copy           io.Writer
	done           chan struct{}
}

func startStderrCopier(to io.Writer) (*stderrCopier, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot create a pipe for the command's standard error: %w", err)
	}
	c := &stderrCopier{reader: reader, writer: writer, copy: to, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		_, _ = io.Copy(c, reader) // This ends with the pipe, or at the deadline that finish sets.
	}()
	return c, nil
}

// Write implements io.Writer. It never fails, so that CMD does not block if conch's standard error is closed.
func (c *stderrCopier) Write(p []byte) (int, error) {
	_, _ = c.copy.Write(p)
	_, _ = os.Stderr.Write(p)
	return len(p), nil
}

// finish returns when everything that CMD wrote has been passed on. It does not wait for the end of the pipe, which a process that
// outlives CMD may keep open. Such a process would die from SIGPIPE after conch's exit, so cat(1) takes over the pipe.
func (c *stderrCopier) finish() {
	defer c.reader.Close()
	c.writer.Close()
	_ = c.reader.SetReadDeadline(time.Now())
	<-c.done
	if c.drain() {
		return
	}
	cat := exec.Command("/bin/cat")
	cat.Stdin, cat.Stdout = c.reader, os.Stderr
	if cat.Start() == nil {
		go cat.Wait() // This goroutine ends with the pipe or the process.
	}
}

// drain passes on what is in the pipe without waiting for more. It reports whether no process can write to the pipe any more.
func (c *stderrCopier) drain() (ended bool) {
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

package cluster

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
)

// stderrReader reads the standard error of a node's processes, except while the node is muted.
type stderrReader struct {
	mu    sync.Mutex
	open  chan struct{} // closed while reading is allowed
	muted bool
	write *os.File // the write end of the latest process's pipe; nil before the first process
}

func newStderrReader() *stderrReader {
	r := &stderrReader{open: make(chan struct{})}
	close(r.open)
	return r
}

// pipeFiller is the data with which Mute fills a pipe. The data consists of empty lines, which are not copied to the log.
// Most pipes hold 64 KiB.
var pipeFiller = bytes.Repeat([]byte("\n"), 256<<10)

// fillPipe keeps a pipe full until the pipe is read or closed.
func fillPipe(pipe *os.File) {
	_, _ = pipe.Write(pipeFiller) // An error means that the pipe was closed.
}

// openPipe creates the pipe for a new process, and copies the pipe's output to the writer to. copied is closed when all
// writers have closed the pipe. Once over is closed, the output is copied even if the node is muted.
func (r *stderrReader) openPipe(to io.Writer, over <-chan struct{}) (w *os.File, copied <-chan struct{}, err error) {
	in, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	done := make(chan struct{})
	r.mu.Lock()
	r.write = w
	if r.muted {
		go fillPipe(w) // The goroutine ends when the pipe is closed.
	}
	r.mu.Unlock()
	go func() { // The goroutine ends when all writers have closed the pipe.
		defer close(done)
		defer in.Close()
		lines := bufio.NewReaderSize(in, 4096)
		for {
			r.mu.Lock()
			open := r.open
			r.mu.Unlock()
			select {
			case <-open:
			case <-over:
			}
			line, err := lines.ReadBytes('\n')
			if len(line) > 1 || (len(line) == 1 && line[0] != '\n') {
				_, _ = to.Write(line) // If the disk is full, the log has a gap.
			}
			if err != nil {
				return
			}
		}
	}()
	return w, done, nil
}

// Mute stops reading the process's standard error, and fills the pipe so that the process's next write blocks. Mute needs
// [Config.Piped].
func (n *Node) Mute() error {
	r := n.stderr
	if r == nil {
		return fmt.Errorf("node %s does not write to a pipe", n.Name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.muted {
		r.muted, r.open = true, make(chan struct{})
		if r.write != nil {
			go fillPipe(r.write) // The goroutine ends when the pipe is closed or drained.
		}
	}
	return nil
}

// Unmute resumes reading after [Node.Mute].
func (n *Node) Unmute() {
	r := n.stderr
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.muted {
		r.muted = false
		close(r.open)
	}
}

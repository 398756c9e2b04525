package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

// maxCrashLines is the most lines that are reported for one crash.
const maxCrashLines = 40

// isCrashLine reports whether a line of a node's log shows a defect: a fatal or recovered panic, a fatal runtime error, or
// a data race.
func isCrashLine(line string) bool {
	for _, begin := range []string{"panic: ", "fatal error: ", "runtime: ", "unexpected fault address ", "WARNING: DATA RACE"} {
		if strings.HasPrefix(line, begin) {
			return true
		}
	}
	// A recovered panic is logged with this field. Quotes inside a value are escaped, so a value cannot match.
	return strings.HasPrefix(line, "{") && strings.Contains(line, `"panic":`)
}

// findCrashes returns the crashes in a log, each with its following lines. read is the number of bytes consumed, up to the
// end of the last complete line.
func findCrashes(log io.Reader) (found []string, read int64, err error) {
	lines := bufio.NewReader(log)
	told := maxCrashLines
	for {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return found, read, nil
		}
		if err != nil {
			return found, read, err
		}
		read += int64(len(line))
		switch {
		case isCrashLine(line):
			found, told = append(found, line), 1
		case strings.HasPrefix(line, "{"): // The regular log continues.
			told = maxCrashLines
		case told < maxCrashLines:
			found[len(found)-1] += line
			told++
		}
	}
}

// Crashes returns the panics and data races that the node has logged since the previous call.
func (n *Node) Crashes() ([]string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f, err := os.Open(n.LogFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // The node was never started.
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", n.Name, err)
	}
	defer f.Close()
	if _, err := f.Seek(n.checkedLogBytes, io.SeekStart); err != nil {
		return nil, fmt.Errorf("node %s: %w", n.Name, err)
	}
	found, read, err := findCrashes(f)
	n.checkedLogBytes += read
	if err != nil {
		return found, fmt.Errorf("node %s: %w", n.Name, err)
	}
	return found, nil
}

// LastPlainMessage returns the node's last message that is not a structured log entry, or "". Such a message says why the
// node exited or failed to start.
func (n *Node) LastPlainMessage() (string, error) {
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		return "", fmt.Errorf("node %s: %w", n.Name, err)
	}
	last := ""
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "conch: ") {
			last = strings.TrimSpace(line)
		}
	}
	return last, nil
}

// raceOptions returns the GORACE value that makes a race-enabled node exit with code 66 at the first race.
func raceOptions(was string) string {
	return "GORACE=" + strings.TrimSpace(was+" halt_on_error=1")
}

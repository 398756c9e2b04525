package coordinator

import (
	"fmt"
	"syscall"

	"github.com/rs/zerolog"
)

const (
	// reservedFiles is how many file descriptors are reserved for the node's peer connections, its other ports and the default cell.
	// A replica stops if its Raft log cannot open the next file.
	reservedFiles = 384
	// filesPerCell is what each further cell needs: its lock, two handles of the active log segment, the next segment, and a snapshot.
	filesPerCell = 5
	// minConnections is the connection limit below which a node accepts no further cells.
	minConnections = 32
)

// fileBudget divides the process's limit of open files between the node's cells and its client connections. After the node has
// started, only the goroutine of the [cellManager] uses it.
type fileBudget struct {
	fileLimit func() uint64 // returns 0 if the limit is unknown
	// setConnections changes the limit of the client port. It fails if more connections are in use than the new limit allows.
	setConnections func(limit int) bool
	wanted         int // the configured connection limit
	log            zerolog.Logger

	connections int // the connection limit in effect
}

// connectionsWith returns the connection limit for a number of cells other than the default cell, and whether these cells fit.
func (b *fileBudget) connectionsWith(cells int) (connections int, fits bool) {
	limit := b.fileLimit()
	if limit == 0 || limit > 1<<30 {
		return b.wanted, true
	}
	shared := int(max(limit/4, limit-min(limit, reservedFiles)))
	left, least := shared-cells*filesPerCell, min(shared, minConnections, b.wanted)
	return min(b.wanted, max(left, least)), left >= least
}

// start returns the connection limit for a node that starts with this many cells, whether or not the cells fit.
func (b *fileBudget) start(cells int) int {
	b.connections, _ = b.connectionsWith(cells)
	if b.connections < b.wanted {
		b.logLimit(b.log.Warn(), cells)
	}
	return b.connections
}

// resize adapts the connection limit to a number of cells. After an error, there are not enough files for these cells.
func (b *fileBudget) resize(cells int) error {
	connections, fits := b.connectionsWith(cells)
	if !fits {
		return &fileShortage{limit: b.fileLimit(), reason: "is too low for another cell"}
	}
	if connections == b.connections {
		return nil
	}
	if !b.setConnections(connections) {
		return &fileShortage{limit: b.fileLimit(), reason: "is used up by client connections"}
	}
	before := b.connections
	b.connections = connections
	if before == b.wanted {
		b.logLimit(b.log.Warn(), cells)
	} else if connections < before {
		b.logLimit(b.log.Info(), cells)
	}
	return nil
}

func (b *fileBudget) logLimit(e *zerolog.Event, cells int) {
	e.Uint64("files_allowed", b.fileLimit()).Int("cells", cells+1).Int("wanted", b.wanted).Int("connections_allowed", b.connections).
		Msg("connection limit lowered because the open file limit is too low (ulimit -n)")
}

// fileShortage is the error for a cell that does not fit into the limit of open files.
type fileShortage struct {
	limit  uint64
	reason string
}

func (e *fileShortage) Error() string {
	return fmt.Sprintf("the node's open file limit of %d %s: raise ulimit -n, or move the cell to another node", e.limit, e.reason)
}

// Unwrap makes the shortage count as temporary, like a failure to open a file.
func (e *fileShortage) Unwrap() error { return syscall.EMFILE }

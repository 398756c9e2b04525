package backup

import (
	"errors"
	"io"

	"github.com/conch-lock/conch/coordinator"
)

// FromStoppedNodeCell returns a Getter that backs up a cell from the data directory of a stopped node.
func FromStoppedNodeCell(dir, cluster, cell string) Getter {
	return func(out io.Writer) (Backup, error) {
		read, write := io.Pipe()
		failed := make(chan error, 1)
		var others []string // written before the goroutine sends on failed
		go func() {         // closing read ends the goroutine
			var err error
			others, err = coordinator.BackupStoppedAndList(dir, cluster, cell, write)
			failed <- err
			_ = write.CloseWithError(err) // CloseWithError never fails
		}()
		b, err := copyChecked(dir, read, out)
		_ = read.Close() // closing a pipe never fails
		if reason := <-failed; reason != nil && !errors.Is(reason, io.ErrClosedPipe) {
			err = reason
		}
		b.OmittedCells = others
		return b, err
	}
}

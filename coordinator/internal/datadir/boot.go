package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/conch-lock/conch/raftnode/disk"
)

// bootFile is the file in the data directory that counts the starts of the node.
const bootFile = "boot"

// NextBoot durably increments the boot counter and returns the new value. Commands carry the counter, so that they differ from
// the commands of earlier runs.
func NextBoot(filesystem disk.FS, dir string) (uint32, error) {
	boot, err := readBoot(filesystem, dir)
	if err == nil && boot == 1<<32-1 {
		err = errors.New("the counter of this node's starts has reached its maximum, 4294967295")
	}
	if err == nil {
		boot++
		err = writeBoot(filesystem, dir, boot)
	}
	if err != nil {
		return 0, fmt.Errorf("cannot update the boot counter in %s: %w", path.Join(dir, bootFile), err)
	}
	return boot, nil
}

func readBoot(filesystem disk.FS, dir string) (uint32, error) {
	b, err := readSmall(filesystem, path.Join(dir, bootFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	var boot uint32
	if _, err := fmt.Sscanf(string(b), "%d\n", &boot); err != nil {
		return 0, fmt.Errorf("the node's boot counter %q is not a number; replace it with a number above the number of times that this node has started: %w",
			b, err)
	}
	return boot, nil
}

func writeBoot(filesystem disk.FS, dir string, boot uint32) error {
	return ReplaceFile(filesystem, path.Join(dir, bootFile), fmt.Appendf(nil, "%d\n", boot))
}

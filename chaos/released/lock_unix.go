//go:build unix

package released

import (
	"errors"
	"os"
	"syscall"
)

// lockExclusive waits for an exclusive lock on a file. Closing the file releases the lock.
func lockExclusive(f *os.File) error {
	for {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

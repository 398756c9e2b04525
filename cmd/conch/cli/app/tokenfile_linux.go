package app

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// createTokenFile writes a token to a file in memory, which vanishes with this process, also after SIGKILL. Other processes open the
// file by its path, because programs do not pass unknown descriptors on to their children.
func createTokenFile(token string) (path string, remove io.Closer, err error) {
	fd, err := unix.MemfdCreate("conch-token", unix.MFD_CLOEXEC)
	if err != nil {
		return "", nil, os.NewSyscallError("memfd_create", err)
	}
	file := os.NewFile(uintptr(fd), "conch-token")
	_, err = file.WriteString(token)
	if err := errors.Join(err, file.Chmod(0o600)); err != nil {
		_ = file.Close()
		return "", nil, err
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd), file, nil
}

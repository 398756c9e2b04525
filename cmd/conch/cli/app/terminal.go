//go:build unix

package app

import (
	"os"

	"golang.org/x/sys/unix"
)

// isTerminalDevice reports whether a character device is a terminal.
func isTerminalDevice(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

package app

import (
	"os"

	"golang.org/x/sys/windows"
)

// isTerminalDevice reports whether a character device is a console.
func isTerminalDevice(f *os.File) bool {
	var mode uint32
	return windows.GetConsoleMode(windows.Handle(f.Fd()), &mode) == nil
}

package app

import (
	"fmt"
	"os"
	"syscall"
)

// isJournal reports whether f is connected to systemd's journal. Processes inherit JOURNAL_STREAM even if their output is
// redirected, so the variable's device and inode are compared with the file's, as systemd.exec(5) requires.
func isJournal(f *os.File) bool {
	stream := os.Getenv("JOURNAL_STREAM")
	if stream == "" {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stream == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

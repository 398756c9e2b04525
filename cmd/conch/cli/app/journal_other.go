//go:build !linux

package app

import "os"

// isJournal reports whether f is connected to systemd's journal, which exists only on Linux.
func isJournal(*os.File) bool { return false }

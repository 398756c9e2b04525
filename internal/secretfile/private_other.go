//go:build !linux

package secretfile

func isOnReadOnlyTmpfs(string) bool { return false }

package child

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// Lookup finds a command's binary as a shell does: it searches PATH, unless the name contains a slash. The error is a
// *StartError.
func Lookup(name string) (string, error) {
	path, err := exec.LookPath(name)
	if _, set := os.LookupEnv("PATH"); !set && err != nil && name != "" && !strings.Contains(name, "/") {
		for _, dir := range []string{"/bin/", "/usr/bin/"} { // These are the defaults of execvp(3).
			if path, err := exec.LookPath(dir + name); err == nil {
				return path, nil
			}
		}
	}
	if err == nil || errors.Is(err, exec.ErrDot) { // A dot in PATH is the user's choice, so accept it.
		return path, nil
	}
	var errno syscall.Errno
	switch {
	case errors.As(err, &errno):
	case errors.Is(err, fs.ErrPermission):
		errno = syscall.EACCES
	default:
		errno = syscall.ENOENT
	}
	if errno == syscall.ENOENT && !strings.Contains(name, "/") && inPath(name) {
		errno = syscall.EACCES // The file exists, but is not executable.
	}
	return "", &StartError{Path: name, Err: errno}
}

// inPath reports whether a directory in PATH has a regular file with that name, executable or not.
func inPath(name string) bool {
	for dir := range strings.SplitSeq(os.Getenv("PATH"), string(os.PathListSeparator)) {
		if dir == "" {
			dir = "."
		}
		if info, err := os.Stat(dir + "/" + name); err == nil && info.Mode().IsRegular() {
			return true
		}
	}
	return false
}
